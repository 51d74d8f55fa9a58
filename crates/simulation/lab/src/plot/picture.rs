use super::svg::{Anchor, Svg, wrapped};
use super::{Plot, Row, rows};

/// The width of a picture, in SVG user units.
const PAGE_WIDTH: f64 = 800.0;
const LEFT: f64 = 24.0;

/// A page of plots and claims.
#[derive(Clone, Debug, PartialEq)]
pub struct Picture {
    /// The heading.
    pub title: String,
    /// The citation for the claims.
    pub source: String,
    /// The command line that produces the picture.
    pub command: String,
    /// The plots, from top to bottom.
    pub plots: Vec<Plot>,
    /// The claims, each with its result and bounds.
    pub rows: Vec<Row>,
}

impl Picture {
    /// Renders the picture as an SVG that is 800 units wide. Text stays text, and colours follow
    /// the viewer's light or dark scheme.
    pub fn svg(&self) -> String {
        let mut svg = Svg::default();
        let mut y = 16.0;
        // The title font is about 1.5 times as wide as the body font.
        for line in wrapped(&self.title, (PAGE_WIDTH - 2.0 * LEFT) / 1.5) {
            y += 22.0;
            svg.text(LEFT, y, Anchor::Start, "title", &line);
        }
        y += 6.0;
        for line in wrapped(&self.source, PAGE_WIDTH - 2.0 * LEFT) {
            y += 17.0;
            svg.text(LEFT, y, Anchor::Start, "soft", &line);
        }
        for plot in &self.plots {
            y = plot.draw(&mut svg, y + 24.0, PAGE_WIDTH);
        }
        if !self.rows.is_empty() {
            y = rows::draw(&self.rows, &mut svg, y + 24.0, PAGE_WIDTH);
        }
        svg.text(LEFT, y + 32.0, Anchor::Start, "code soft", &self.command);
        svg.document(PAGE_WIDTH, y + 50.0, &self.description())
    }

    /// Renders the picture as lines of text.
    pub fn text(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for plot in &self.plots {
            lines.extend(plot.lines());
            lines.push(String::new());
        }
        lines.extend(rows::text(&self.rows));
        lines
    }

    fn description(&self) -> String {
        let held = self.rows.iter().filter(|row| row.ok).count();
        format!("{}: {held} of {} claims hold. {}", self.title, self.rows.len(), self.source)
    }
}
