//! The nodes of the Merkle tree.

use bruit_antientropy::Part;
use bruit_data_structures::Span;
use bruit_proto::{Reader, Wire};

#[test]
fn children_are_contiguous_and_cover_their_parent() {
    let mut part = Part::ALL;
    assert_eq!(part.span(), Span::ALL);
    for depth in 0..16usize {
        let parts: Vec<Part> = part.children().collect();
        assert_eq!(
            (parts[0].span().from, parts[15].span().upto),
            (part.span().from, part.span().upto)
        );
        assert!(parts.windows(2).all(|two| two[0].span().upto == two[1].span().from));
        part = parts[(7 * depth + 3) % 16];
        let mut bytes = Vec::new();
        part.encode(&mut bytes);
        assert_eq!((bytes.len(), Part::decode(&mut Reader::new(&bytes))), (part.size(), Ok(part)));
    }
    assert!(part.is_single() && part.children().next().is_none());
    assert_eq!(part.span().upto.0, part.span().from.0 + 1);
}

#[test]
fn invalid_depth_or_prefix_is_rejected() {
    assert!(Part::decode(&mut Reader::new(&[17, 0, 0, 0, 0, 0, 0, 0, 0])).is_err());
    assert!(Part::decode(&mut Reader::new(&[1, 0x11])).is_err());
    assert!(Part::decode(&mut Reader::new(&[1, 0x10])).is_ok());
}
