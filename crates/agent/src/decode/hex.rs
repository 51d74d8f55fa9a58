//! Parses hex input with one datagram per line. Whitespace, colons, empty lines and `#` comments
//! are ignored.

use super::{Datagram, InputError, Position};

pub(super) fn read(text: &str) -> (Vec<Datagram>, Vec<InputError>) {
    let mut found = Vec::new();
    let mut errors = Vec::new();
    for (i, line) in text.lines().enumerate() {
        let at = Position::Line(i + 1);
        match bytes(line) {
            Ok(bytes) if bytes.is_empty() => {}
            Ok(bytes) => found.push(Datagram { at, seen: None, bytes }),
            Err(error) => errors.push((at, error)),
        }
    }
    (found, errors)
}

fn bytes(line: &str) -> Result<Vec<u8>, String> {
    let code = line.split('#').next().unwrap_or_default();
    let mut bytes = Vec::new();
    let mut half = None;
    for (column, c) in code.chars().enumerate().filter(|(_, c)| !c.is_whitespace() && *c != ':') {
        let error = || format!("column {}: {c:?} is not a hexadecimal digit", column + 1);
        let digit = c.to_digit(16).ok_or_else(error)? as u8;
        half = match half.take() {
            None => Some(digit),
            Some(high) => {
                bytes.push(high << 4 | digit);
                None
            }
        };
    }
    if half.is_some() { Err("an odd number of hexadecimal digits".into()) } else { Ok(bytes) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_lines_are_parsed_and_invalid_ones_are_reported() {
        let (found, errors) = read("102d 0b0a # a ping\n\n10:2d\r\n10zz\n102\n");
        let lines: Vec<_> = found.iter().map(|one| (one.at, one.bytes.as_slice())).collect();
        assert_eq!(
            lines,
            [
                (Position::Line(1), &[0x10, 0x2d, 0x0b, 0x0a][..]),
                (Position::Line(3), &[0x10, 0x2d])
            ]
        );
        let places: Vec<Position> = errors.iter().map(|x| x.0).collect();
        assert_eq!(places, [Position::Line(4), Position::Line(5)]);
        assert!(errors[0].1.contains("column 3: 'z'") && errors[1].1.contains("odd"), "{errors:?}");
    }
}
