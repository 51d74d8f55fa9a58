use std::fmt;

/// The part of a log that could not be read. The table continues without it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(alias = "corruption")]
pub struct Damage {
    /// A description of the first damaged record.
    pub why: &'static str,
    /// The number of intact bytes before the first damaged record.
    pub good: usize,
    /// The total number of bytes that were dropped.
    pub lost: usize,
    /// The name under which the damaged log was kept. Empty if there was no log, or no space to
    /// keep it.
    pub aside: String,
}

impl Damage {
    /// Adds `lost` damaged bytes at offset `at` to a report.
    pub(crate) fn add(report: &mut Option<Damage>, why: &'static str, at: usize, lost: usize) {
        report.get_or_insert(Damage { why, good: at, lost: 0, aside: String::new() }).lost += lost;
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Damage { why, good, lost, aside } = self;
        write!(f, "{why} at byte {good}: {lost} bytes are lost")?;
        if aside.is_empty() { Ok(()) } else { write!(f, "; the damaged log is kept as {aside}") }
    }
}
