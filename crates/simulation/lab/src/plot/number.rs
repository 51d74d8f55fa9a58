/// Numbers of at least this magnitude are formatted as integers.
const MIN_INTEGER: f64 = 1_000.0;
/// Numbers below this magnitude are formatted in scientific notation.
const MIN_DECIMAL: f64 = 0.001;

/// Formats a number compactly, with about four significant digits: `0.1757`, `16.92`, `12,345`,
/// `3.6e-6`, or `∞` for infinity.
pub fn format_number(x: f64) -> String {
    let size = x.abs();
    match size {
        _ if x.is_nan() => "none".into(),
        _ if x.is_infinite() => if x > 0.0 { "∞" } else { "-∞" }.into(),
        _ if size == 0.0 => "0".into(),
        _ if size < MIN_DECIMAL => trimmed(&format!("{x:.1e}")),
        _ if size >= MIN_INTEGER => grouped(x),
        _ => {
            let digits = 3 - libm::floor(libm::log10(size)) as i32;
            trimmed(&format!("{x:.*}", digits.clamp(0, 6) as usize))
        }
    }
}

/// Removes trailing zeros after the decimal point.
fn trimmed(text: &str) -> String {
    let (number, exponent) =
        text.split_once('e').map_or((text, String::new()), |(n, e)| (n, format!("e{e}")));
    let number = if number.contains('.') {
        number.trim_end_matches('0').trim_end_matches('.')
    } else {
        number
    };
    format!("{number}{exponent}")
}

/// Formats a number as an integer with thousands separators.
fn grouped(x: f64) -> String {
    let digits = format!("{:.0}", x.abs());
    let groups: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(|group| std::str::from_utf8(group).unwrap_or(""))
        .collect();
    format!("{}{}", if x < 0.0 { "-" } else { "" }, groups.join(","))
}

/// Formats an integer in superscript: `-4` becomes `⁻⁴`.
pub fn superscript(exponent: i32) -> String {
    const DIGITS: [char; 10] = ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'];
    exponent
        .to_string()
        .chars()
        .map(|c| c.to_digit(10).map_or('⁻', |digit| DIGITS[digit as usize]))
        .collect()
}
