/// The style in which a curve is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// A line with a marker at each point, for measured values.
    Measured,
    /// A line without markers, for measured series with many points.
    Line,
    /// Hollow markers, for published values.
    Published,
    /// A dashed line, for a formula.
    Theory,
}

/// A data point with an optional error bar.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// The horizontal coordinate.
    pub x: f64,
    /// The vertical coordinate.
    pub y: f64,
    /// The lower and upper end of the error bar.
    pub bar: Option<[f64; 2]>,
}

impl From<(f64, f64)> for Point {
    fn from((x, y): (f64, f64)) -> Point {
        Point { x, y, bar: None }
    }
}

/// A named series of points.
#[derive(Clone, Debug, PartialEq)]
pub struct Curve {
    /// The label in the legend.
    pub name: String,
    /// The drawing style.
    pub style: Style,
    /// The zero-based index of the colour and marker shape. The measured and the published curve of
    /// one quantity share an index.
    pub hue: usize,
    /// The points, from left to right.
    pub points: Vec<Point>,
}

impl Curve {
    /// Creates a curve through `points`.
    pub fn new<P: Into<Point>>(
        name: impl Into<String>,
        style: Style,
        hue: usize,
        points: impl IntoIterator<Item = P>,
    ) -> Curve {
        Curve {
            name: name.into(),
            style,
            hue,
            points: points.into_iter().map(Into::into).collect(),
        }
    }

    /// Samples `formula` at logarithmically spaced points from `low` to `high`, which must both be
    /// positive.
    pub fn theory(
        name: impl Into<String>,
        hue: usize,
        [low, high]: [f64; 2],
        formula: impl Fn(f64) -> f64,
    ) -> Curve {
        const POINTS: u32 = 48;
        let growth = libm::log(high / low) / f64::from(POINTS);
        let xs = (0..=POINTS).map(|i| low * libm::exp(growth * f64::from(i)));
        Curve::new(name, Style::Theory, hue, xs.map(|x| (x, formula(x))))
    }
}
