//! The arguments that select members.

use bruit::Filter;
use clap::Args;

/// Filters on the names and tags of members.
#[derive(Args, Debug)]
pub(crate) struct MemberFilter {
    /// Only members with this tag. If repeated, all must match. `*` matches any text.
    #[arg(long = "tag", value_name = "K=GLOB")]
    tags: Vec<String>,
    /// Only members whose name matches. `*` matches any text, `?` one character.
    #[arg(long, value_name = "GLOB")]
    node: Option<String>,
}

impl MemberFilter {
    /// Returns the filter, or the reason why it is invalid.
    pub(crate) fn parse(&self) -> Result<Filter, String> {
        let by_tags = Filter::parse(self.tags.iter().map(String::as_str));
        by_tags
            .and_then(|filter| self.node.iter().try_fold(filter, |filter, glob| filter.node(glob)))
            .map_err(|e| e.to_string())
    }
}
