//! Checks the test vectors that `docs/internals/ring.md` provides for other implementations.

use bruit_proto::PeerId;
use bruit_ring::{Ring, slot};

const NODES: [(&str, &str); 4] = [("n1", "a"), ("n2", "b"), ("n3", "b"), ("n4", "c")];

#[test]
fn documented_vectors_match_the_ring() {
    let ring = Ring::new(NODES.map(|(name, zone)| (PeerId::named(name), zone))).unwrap();
    let name = |id| NODES.iter().find(|node| PeerId::named(node.0) == id).unwrap().0;
    let row = |key: &str| {
        let owners: Vec<&str> = ring.owners(slot(key)).map(name).collect();
        format!("| `{key}` | {} | {} |\n", slot(key), owners.join(", "))
    };
    let rows: String = ["user-17", "user-18", "room/42", "clé"].map(row).concat();
    let version = format!("The version is `{:016x}`.", ring.hash());
    let page = include_str!("../../../../../docs/internals/ring.md");
    assert!(page.contains(&rows) && page.contains(&version), "{rows}\n{version}");
}
