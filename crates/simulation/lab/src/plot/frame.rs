use super::axis::AxisLayout;
use super::svg::{Anchor, HUES, Svg, width};
use super::{Curve, Plot, Point, Style};

/// The left margin of the plot area, which holds the tick labels of the vertical axis.
const LEFT: f64 = 72.0;
const RIGHT: f64 = 32.0;
const HEIGHT: f64 = 300.0;
/// The approximate number of ticks on the horizontal and the vertical axis.
pub(super) const TICKS: [usize; 2] = [8, 6];

/// The plot area within a picture, and its axes.
struct Frame {
    left: f64,
    top: f64,
    width: f64,
    x: AxisLayout,
    y: AxisLayout,
}

impl Frame {
    fn at(&self, x: f64, y: f64) -> Option<[f64; 2]> {
        Some([self.left + self.x.at(x)? * self.width, self.top + (1.0 - self.y.at(y)?) * HEIGHT])
    }
}

impl Plot {
    /// Returns both axes, fitted to all points and error bars.
    pub(super) fn layout(&self) -> [AxisLayout; 2] {
        let points = || self.curves.iter().flat_map(|curve| &curve.points);
        let ys =
            points().flat_map(|point| [point.y].into_iter().chain(point.bar.into_iter().flatten()));
        let xs = points().map(|point| point.x);
        [AxisLayout::fit(self.x.scale, xs, TICKS[0]), AxisLayout::fit(self.y.scale, ys, TICKS[1])]
    }

    /// Draws the plot below `top` on a page of width `page_width`, and returns the y coordinate of
    /// its bottom.
    pub(super) fn draw(&self, svg: &mut Svg, top: f64, page_width: f64) -> f64 {
        svg.text(24.0, top + 14.0, Anchor::Start, "head", &self.title);
        let legend = self.legend(svg, top + 38.0, page_width);
        svg.text(24.0, legend + 22.0, Anchor::Start, "small soft", &self.y.label);
        let [x, y] = self.layout();
        let frame =
            Frame { left: LEFT, top: legend + 38.0, width: page_width - LEFT - RIGHT, x, y };
        frame.grid(svg);
        let bottom = frame.top + HEIGHT;
        svg.text(LEFT + frame.width, bottom + 40.0, Anchor::End, "small soft", &self.x.label);
        for curve in self.curves.iter() {
            frame.curve(svg, curve);
        }
        bottom + 40.0
    }

    /// Draws the legend, wrapped into as many rows as needed, and returns the baseline of the last
    /// row.
    fn legend(&self, svg: &mut Svg, top: f64, page_width: f64) -> f64 {
        const SAMPLE: f64 = 30.0;
        let mut x = 24.0;
        let mut y = top;
        for curve in &self.curves {
            let entry_width = SAMPLE + width(&curve.name) + 14.0;
            if x + entry_width > page_width - 12.0 && x > 24.0 {
                x = 24.0;
                y += 22.0;
            }
            sample(svg, curve, [x, y - 4.5], SAMPLE - 8.0);
            svg.text(x + SAMPLE, y, Anchor::Start, "", &curve.name);
            x += entry_width;
        }
        y
    }
}

fn sample(svg: &mut Svg, curve: &Curve, [x, y]: [f64; 2], length: f64) {
    let hue = format!("h{}", curve.hue % HUES);
    line(svg, curve.style, &[[x, y], [x + length, y]], &hue);
    mark(svg, curve, [x + length / 2.0, y], &hue);
}

fn line(svg: &mut Svg, style: Style, points: &[[f64; 2]], hue: &str) {
    match style {
        Style::Measured | Style::Line => svg.curve(points, &format!("curve {hue}")),
        Style::Theory => svg.curve(points, &format!("curve theory {hue}")),
        Style::Published => {}
    }
}

fn mark(svg: &mut Svg, curve: &Curve, at: [f64; 2], hue: &str) {
    match curve.style {
        Style::Measured => svg.mark(at, curve.hue, &format!("mark {hue}")),
        Style::Published => svg.mark(at, curve.hue, &format!("hollow {hue}")),
        Style::Line | Style::Theory => {}
    }
}

impl Frame {
    fn grid(&self, svg: &mut Svg) {
        let right = self.left + self.width;
        let bottom = self.top + HEIGHT;
        for (share, text) in &self.y.ticks {
            let y = self.top + (1.0 - share) * HEIGHT;
            svg.line([self.left, y], [right, y], "grid");
            svg.text(self.left - 10.0, y + 4.0, Anchor::End, "small", text);
        }
        for (share, text) in &self.x.ticks {
            let x = self.left + share * self.width;
            svg.line([x, bottom], [x, bottom + 5.0], "frame");
            svg.text(x, bottom + 20.0, Anchor::Middle, "small", text);
        }
        svg.line([self.left, bottom], [right, bottom], "frame");
    }

    fn curve(&self, svg: &mut Svg, curve: &Curve) {
        let hue = format!("h{}", curve.hue % HUES);
        let positions: Vec<[f64; 2]> =
            curve.points.iter().filter_map(|point| self.at(point.x, point.y)).collect();
        for point in curve.points.iter() {
            self.bar(svg, point, &hue);
        }
        line(svg, curve.style, &positions, &hue);
        for at in positions {
            mark(svg, curve, at, &hue);
        }
    }

    fn bar(&self, svg: &mut Svg, point: &Point, hue: &str) {
        let Some([low, high]) = point.bar else { return };
        // On a logarithmic scale, a bar that reaches zero ends at the bottom of the plot area.
        let bottom = self.top + HEIGHT;
        let Some([x, top]) = self.at(point.x, high) else { return };
        let bar_bottom = self.at(point.x, low).map_or(bottom, |at| at[1].min(bottom));
        let class = format!("bar {hue}");
        svg.line([x, top], [x, bar_bottom], &class);
        for y in [top, bar_bottom] {
            svg.line([x - 4.0, y], [x + 4.0, y], &class);
        }
    }
}
