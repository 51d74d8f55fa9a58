/// The error for a setting that is out of range. The message names the setting and its limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Invalid(pub &'static str);

impl Invalid {
    /// Checks a condition on a setting.
    ///
    /// # Errors
    /// `Invalid(message)` if `condition` is `false`.
    pub fn unless(condition: bool, message: &'static str) -> Result<(), Invalid> {
        if condition { Ok(()) } else { Err(Invalid(message)) }
    }
}
