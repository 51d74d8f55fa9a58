use super::number::{format_number, superscript};

/// The mapping from values to positions on an axis.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scale {
    /// A linear scale.
    Linear,
    /// A logarithmic scale with ticks at powers of ten. Values that are not positive are not drawn.
    Log10,
    /// A logarithmic scale with ticks at powers of two. Values that are not positive are not drawn.
    Log2,
}

/// One axis of a plot.
#[derive(Clone, Debug, PartialEq)]
pub struct Axis {
    /// The quantity and its unit.
    pub label: String,
    /// The mapping from values to positions.
    pub scale: Scale,
}

impl Axis {
    /// Creates a linear axis.
    pub fn linear(label: impl Into<String>) -> Axis {
        Axis { label: label.into(), scale: Scale::Linear }
    }

    /// Creates a logarithmic axis with ticks at powers of ten.
    pub fn log10(label: impl Into<String>) -> Axis {
        Axis { label: label.into(), scale: Scale::Log10 }
    }

    /// Creates a logarithmic axis with ticks at powers of two.
    pub fn log2(label: impl Into<String>) -> Axis {
        Axis { label: label.into(), scale: Scale::Log2 }
    }
}

/// The range and the ticks of an axis, fitted to the data.
#[derive(Clone, Debug, PartialEq)]
pub struct AxisLayout {
    scale: Scale,
    low: f64,
    high: f64,
    /// The position of each tick, as a fraction of the axis, and its label.
    pub ticks: Vec<(f64, String)>,
}

impl AxisLayout {
    /// Fits an axis with about `wanted` ticks to those `values` that `scale` can represent.
    pub fn fit(scale: Scale, values: impl Iterator<Item = f64>, wanted: usize) -> AxisLayout {
        let positions = values.filter_map(|value| transform(scale, value));
        let (low, high) = positions
            .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), x| (low.min(x), high.max(x)));
        let (low, high) = if low <= high { (low, high) } else { (0.0, 1.0) };
        let marks = match scale {
            Scale::Linear => linear(low, high, wanted),
            Scale::Log10 => decades(low, high, wanted),
            Scale::Log2 => powers(low, high, wanted),
        };
        let mut layout = AxisLayout {
            scale,
            low: marks[0].0,
            high: marks[marks.len() - 1].0,
            ticks: Vec::new(),
        };
        layout.low = layout.low.min(low);
        layout.high = layout.high.max(high);
        layout.ticks = marks.into_iter().map(|(at, text)| (layout.share(at), text)).collect();
        layout
    }

    /// Returns the position of `value` as a fraction of the axis, or `None` if the scale cannot
    /// represent it.
    pub fn at(&self, value: f64) -> Option<f64> {
        transform(self.scale, value).map(|x| self.share(x))
    }

    fn share(&self, transformed: f64) -> f64 {
        (transformed - self.low) / (self.high - self.low)
    }
}

/// Applies `scale` to `value`. Returns `None` if the result is not finite.
fn transform(scale: Scale, value: f64) -> Option<f64> {
    let transformed = match scale {
        Scale::Linear => value,
        Scale::Log10 => libm::log10(value),
        Scale::Log2 => libm::log2(value),
    };
    transformed.is_finite().then_some(transformed)
}

/// Returns ticks that are 1, 2 or 5 times a power of ten apart.
fn linear(low: f64, high: f64, wanted: usize) -> Vec<(f64, String)> {
    // If the data starts near zero, include zero.
    let low = if low > 0.0 && low < 0.4 * high { 0.0 } else { low };
    let extent = if high > low { high - low } else { high.abs().max(1.0) };
    let step = round_step(extent / wanted as f64);
    let first = libm::floor(low / step);
    let last = libm::ceil(high / step);
    let last = last.max(first + 1.0);
    (0..=(last - first) as i32)
        .map(|i| (first + f64::from(i)) * step)
        .map(|at| (at, format_number(at)))
        .collect()
}

/// Rounds `min` up to 1, 2 or 5 times a power of ten.
fn round_step(min: f64) -> f64 {
    let power = libm::exp10(libm::floor(libm::log10(min)));
    [1.0, 2.0, 5.0, 10.0]
        .map(|round| round * power)
        .into_iter()
        .find(|step| *step >= min * 0.999)
        .unwrap_or(10.0 * power)
}

/// Returns ticks at powers of ten. If the range spans at most two decades, adds ticks at 2 and 5
/// times each power.
fn decades(low: f64, high: f64, wanted: usize) -> Vec<(f64, String)> {
    let first = libm::floor(low) as i32;
    let last = libm::ceil(high) as i32;
    if last - first <= 2 {
        let all = (first..=last)
            .flat_map(|power| [1.0, 2.0, 5.0].map(|times| times * libm::exp10(f64::from(power))));
        let marks: Vec<f64> = all.collect();
        let below = marks.iter().rposition(|mark| libm::log10(*mark) <= low).unwrap_or(0);
        let above = marks
            .iter()
            .position(|mark| libm::log10(*mark) >= high)
            .unwrap_or(marks.len() - 1)
            .max(below + 1);
        return marks[below..=above]
            .iter()
            .map(|mark| (libm::log10(*mark), format_number(*mark)))
            .collect();
    }
    let text = |power: i32| match power {
        -3..=3 if first >= -3 && last <= 4 => format_number(libm::exp10(f64::from(power))),
        _ => format!("10{}", superscript(power)),
    };
    spaced(first, last, wanted).map(|power| (f64::from(power), text(power))).collect()
}

/// Returns ticks at powers of two that enclose the range.
fn powers(low: f64, high: f64, wanted: usize) -> Vec<(f64, String)> {
    let first = libm::floor(low) as i32;
    let last = libm::ceil(high) as i32;
    spaced(first, last.max(first + 1), wanted)
        .map(|power| (f64::from(power), format!("2{}", superscript(power))))
        .collect()
}

/// Returns about `wanted` evenly spaced integers from `first` to `last` or just beyond.
fn spaced(first: i32, last: i32, wanted: usize) -> impl Iterator<Item = i32> {
    let span = last.abs_diff(first);
    let step = span.div_ceil(wanted as u32).max(1);
    (0..=span.div_ceil(step)).map(move |i| first + (i * step) as i32)
}
