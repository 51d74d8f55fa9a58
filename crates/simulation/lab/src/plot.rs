//! Renders plots as SVG, which follows the viewer's light or dark colour scheme, and as text for a
//! terminal.
//!
//! The same data produces the same bytes on every machine.

mod axis;
mod canvas;
mod curve;
mod frame;
mod number;
mod picture;
mod rows;
mod svg;
mod text;

pub use axis::{Axis, AxisLayout, Scale};
pub use canvas::Canvas;
pub use curve::{Curve, Point, Style};
pub use number::{format_number, superscript};
pub use picture::Picture;
pub use rows::{Row, text as rows_as_text};

/// A set of curves with two axes.
#[derive(Clone, Debug, PartialEq)]
pub struct Plot {
    /// A short title.
    pub title: String,
    /// The horizontal axis.
    pub x: Axis,
    /// The vertical axis.
    pub y: Axis,
    /// The curves, in legend order. Later curves are drawn over earlier ones.
    pub curves: Vec<Curve>,
}
