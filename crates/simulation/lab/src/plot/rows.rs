use super::number::format_number;
use super::svg::{Anchor, Svg, width, wrapped};

/// One claim with its measured value and its bounds.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The text of the claim.
    pub claim: String,
    /// The measured value with its lower and upper bound, or `None` if the claim compares text.
    pub values: Option<(f64, [f64; 2])>,
    /// Whether the claim holds.
    pub ok: bool,
}

/// The half-length of a row's track. The bounds are always drawn at -1 and 1, and the track extends
/// one unit beyond each.
const TRACK: f64 = 2.0;

impl Row {
    /// Returns the position of the value on the track, where -1 is the lower bound and 1 is the
    /// upper bound. Without an upper bound, the position reflects the value's relative excess over
    /// the lower bound.
    pub fn position(&self) -> f64 {
        let Some((measured, [low, high])) = self.values else { return 0.0 };
        let position = if measured.is_nan() {
            TRACK
        } else if high.is_infinite() {
            2.0 * (measured - low) / measured.abs().max(low.abs()).max(f64::MIN_POSITIVE) - 1.0
        } else if high > low {
            2.0 * (measured - low) / (high - low) - 1.0
        } else if measured == low {
            0.0
        } else {
            TRACK * (measured - low).signum()
        };
        position.clamp(-TRACK, TRACK)
    }

    fn is_exact(&self) -> bool {
        self.values.is_some_and(|(_, [low, high])| low == high)
    }

    fn bound(&self) -> String {
        match self.values {
            None => "as published".into(),
            Some((_, [low, high])) if low == high => format_number(low),
            Some((_, [low, high])) if high.is_infinite() => {
                format!("{} or more", format_number(low))
            }
            Some((_, [low, high])) => format!("{} to {}", format_number(low), format_number(high)),
        }
    }

    fn measured(&self) -> String {
        match self.values {
            Some((measured, _)) => format_number(measured),
            None => if self.ok { "identical" } else { "differs" }.into(),
        }
    }
}

const LEFT: f64 = 24.0;
const LINE_HEIGHT: f64 = 17.0;
const ROW_HEIGHT: f64 = 25.0;
const VALUE_WIDTH: f64 = 84.0;
const BOUND_WIDTH: f64 = 160.0;

/// Draws the rows below `top` and returns the y coordinate of their bottom. Each row has the claim,
/// the bounds as a bar with the measured value as a dot, and both as numbers.
pub(super) fn draw(rows: &[Row], svg: &mut Svg, top: f64, page_width: f64) -> f64 {
    let widest = rows.iter().map(|row| width(&row.claim)).fold(120.0, f64::max);
    let label_width = widest.min(page_width * 0.43);
    let from = LEFT + label_width + 20.0;
    let to = page_width - LEFT - VALUE_WIDTH - BOUND_WIDTH;
    let at = |position: f64| from + (position + TRACK) / (2.0 * TRACK) * (to - from);
    let columns = [to + VALUE_WIDTH, page_width - LEFT];
    svg.text(LEFT, top + 12.0, Anchor::Start, "small soft", "claim");
    svg.text(at(0.0), top + 12.0, Anchor::Middle, "small soft", "within its bound");
    svg.text(columns[0], top + 12.0, Anchor::End, "small soft", "seen");
    svg.text(columns[1], top + 12.0, Anchor::End, "small soft", "bound");
    let mut y = top + 22.0;
    for row in rows {
        let lines = wrapped(&row.claim, label_width);
        let height = ROW_HEIGHT + LINE_HEIGHT * (lines.len() - 1) as f64;
        svg.line([LEFT, y], [page_width - LEFT, y], "grid");
        for (line, i) in lines.iter().zip(0u32..) {
            svg.text(LEFT, y + 17.0 + LINE_HEIGHT * f64::from(i), Anchor::Start, "", line);
        }
        let middle = y + height / 2.0;
        dot(row, svg, middle, at);
        for (text, x, class) in
            [(row.measured(), columns[0], ""), (row.bound(), columns[1], "soft")]
        {
            svg.text(x, middle + 4.5, Anchor::End, class, &text);
        }
        y += height;
    }
    y
}

fn dot(row: &Row, svg: &mut Svg, y: f64, at: impl Fn(f64) -> f64) {
    let state = if row.ok { "ok" } else { "missed" };
    svg.line([at(-TRACK), y], [at(TRACK), y], "grid");
    if row.is_exact() || row.values.is_none() {
        svg.bar([at(0.0) - 5.0, y - 5.0], [10.0, 10.0], "band");
    } else {
        svg.bar([at(-1.0), y - 5.0], [at(1.0) - at(-1.0), 10.0], "band");
    }
    // A failed claim differs in shape as well as in colour.
    svg.mark([at(row.position()), y], if row.ok { 0 } else { 3 }, &format!("mark {state}"));
}

/// Renders the rows as text. `├` and `┤` mark the bounds, `●` a value within them and `◆` a value
/// outside.
pub fn text(rows: &[Row]) -> Vec<String> {
    const CELLS: usize = 33;
    let label_width = rows.iter().map(|row| row.claim.chars().count()).max().unwrap_or(0);
    let cell =
        |position: f64| ((position + TRACK) / (2.0 * TRACK) * (CELLS - 1) as f64).round() as usize;
    let line = |row: &Row| {
        let mut track = vec!['·'; CELLS];
        if row.values.is_some() && !row.is_exact() {
            track[cell(-1.0)..=cell(1.0)].fill('─');
            track[cell(-1.0)] = '├';
            track[cell(1.0)] = '┤';
        } else {
            track[cell(0.0)] = '┼';
        }
        track[cell(row.position())] = if row.ok { '●' } else { '◆' };
        let claim: &str = &row.claim;
        let track: String = track.into_iter().collect();
        let fill = " ".repeat(label_width - claim.chars().count());
        format!("{claim}{fill}  {track}  {:>12}  {}", row.measured(), row.bound())
    };
    rows.iter().map(line).collect()
}
