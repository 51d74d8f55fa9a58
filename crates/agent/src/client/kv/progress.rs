//! The progress line of a long import or delete. It is drawn only on a terminal, and cleared when
//! dropped.

use crate::output;
use indicatif::{HumanCount, ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use std::io::Read;

pub(super) struct Progress {
    bar: ProgressBar,
    unit: &'static str,
}

impl Progress {
    /// Counts `unit`, such as "keys deleted". With the size of the input in bytes, it also shows a
    /// bar.
    pub(super) fn new(unit: &'static str, input_size: Option<u64>) -> Progress {
        let target = if output::is_interactive(&std::io::stderr()) {
            ProgressDrawTarget::stderr()
        } else {
            ProgressDrawTarget::hidden()
        };
        let template = if input_size.is_some() {
            "{bar:30} {percent:>3}% {msg}, {eta} left"
        } else {
            "{msg} in {elapsed}"
        };
        let style = ProgressStyle::with_template(template).expect("a valid template");
        let bar = ProgressBar::with_draw_target(input_size, target)
            .with_style(style)
            .with_finish(ProgressFinish::AndClear);
        Progress { bar: bar.with_message(format!("0 {unit}")), unit }
    }

    /// Advances the bar as `input` is read.
    pub(super) fn track<R: Read>(&self, input: R) -> impl Read + use<R> {
        self.bar.wrap_read(input)
    }

    pub(super) fn set(&self, count: u64) {
        self.bar.set_message(format!("{} {}", HumanCount(count), self.unit));
    }
}
