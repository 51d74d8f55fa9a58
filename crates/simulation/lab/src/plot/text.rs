use super::canvas::Canvas;
use super::svg::HUES;
use super::{Curve, Plot, Style};

const WIDTH: usize = 72;
const HEIGHT: usize = 18;
// The markers for measured and for published values, indexed by hue.
const MEASURED_MARKS: [char; HUES] = ['●', '■', '▲', '◆', '▼'];
const PUBLISHED_MARKS: [char; HUES] = ['○', '□', '△', '◇', '▽'];

impl Plot {
    /// Renders the plot as lines of text.
    pub(super) fn lines(&self) -> Vec<String> {
        let [x, y] = self.layout();
        let mut canvas = Canvas::new(WIDTH, HEIGHT);
        for curve in &self.curves {
            let positions: Vec<[f64; 2]> =
                curve.points.iter().filter_map(|p| Some([x.at(p.x)?, y.at(p.y)?])).collect();
            if curve.style != Style::Published {
                for pair in positions.windows(2) {
                    canvas.line(pair[0], pair[1], curve.style == Style::Theory);
                }
            }
            if let Some(mark) = mark(curve) {
                for at in positions {
                    canvas.mark(at, mark);
                }
            }
        }
        let margin = y.ticks.iter().map(|tick| tick.1.chars().count()).max().unwrap_or(0);
        let row = |share: f64| ((1.0 - share) * (HEIGHT - 1) as f64).round() as usize;
        let label =
            |i| y.ticks.iter().find(|tick| row(tick.0) == i).map_or("", |tick| tick.1.as_str());
        let mut lines = vec![self.title.clone(), self.y.label.clone()];
        lines.extend(canvas.lines().enumerate().map(|(i, dots)| {
            let axis = if label(i).is_empty() { '│' } else { '┤' };
            format!("{:>margin$} {axis}{dots}", label(i)).trim_end().to_owned()
        }));
        let indent = " ".repeat(margin + 1);
        let (axis, labels) = bottom_axis(&x.ticks);
        lines.extend([format!("{indent}└{axis}"), format!("{indent} {labels}")]);
        lines.push(format!("{:>1$}", self.x.label, margin + 2 + WIDTH));
        lines.extend(
            self.curves.iter().map(|curve| format!("{indent} {} {}", sample(curve), curve.name)),
        );
        lines
    }
}

/// Returns the horizontal axis with its ticks, and the line of tick labels.
fn bottom_axis(ticks: &[(f64, String)]) -> (String, String) {
    let mut axis = vec!['─'; WIDTH];
    let mut labels = vec![' '; WIDTH + 8];
    let mut free = 0;
    for (share, text) in ticks {
        let at = (share * (WIDTH - 1) as f64).round() as usize;
        axis[at] = '┴';
        let len = text.chars().count();
        let from = at.saturating_sub(len / 2).min(labels.len() - len);
        if from >= free {
            for (cell, c) in labels[from..from + len].iter_mut().zip(text.chars()) {
                *cell = c;
            }
            free = from + len + 1;
        }
    }
    (axis.into_iter().collect(), labels.into_iter().collect::<String>().trim_end().to_owned())
}

fn mark(curve: &Curve) -> Option<char> {
    match curve.style {
        Style::Measured => Some(MEASURED_MARKS[curve.hue % HUES]),
        Style::Published => Some(PUBLISHED_MARKS[curve.hue % HUES]),
        Style::Line | Style::Theory => None,
    }
}

fn sample(curve: &Curve) -> String {
    match (curve.style, mark(curve)) {
        (Style::Measured, Some(mark)) => format!("─{mark}─"),
        (Style::Theory, _) => "╌╌╌".into(),
        (_, Some(mark)) => format!(" {mark} "),
        _ => "───".into(),
    }
}
