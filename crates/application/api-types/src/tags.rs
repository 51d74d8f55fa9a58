//! An agent's tags.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Key-value tags, at most 512 bytes in total.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Tags(pub BTreeMap<String, String>);

/// A JSON merge patch (RFC 7396): a string sets a tag, and null removes it.
pub type TagPatch = BTreeMap<String, Option<String>>;

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("put", "/v1/tags")
            .id("replace_tags")
            .scope("admin:tags")
            .summary("Replace the agent's tags.")
            .body::<Tags>()
            .json::<Tags>("The tags."),
        Operation::new("patch", "/v1/tags")
            .id("update_tags")
            .scope("admin:tags")
            .summary(
                "Update the agent's tags with a JSON merge patch (RFC 7396): a string sets a tag, \
                 and null removes it.",
            )
            .body::<TagPatch>()
            .json::<Tags>("The tags."),
    ]
}
