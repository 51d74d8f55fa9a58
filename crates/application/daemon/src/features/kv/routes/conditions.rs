//! `If-Match` and `If-None-Match`, as RFC 9110 section 13 defines them. A key's entity tag is its
//! version in double quotes.

use axum::http::{HeaderMap, HeaderName, header};
use bruit::CallError;
use bruit::kv::{Refused, Version, Versions, Write};
use bruit_http::Problem;

/// The preconditions of a request.
pub(super) struct Conditions {
    if_match: Option<Versions>,
    if_none_match: Option<Versions>,
}

/// How entity tags are compared (section 8.8.3.2).
#[derive(Clone, Copy, PartialEq)]
enum Comparison {
    /// A weak tag matches nothing.
    Strong,
    /// `W/` is ignored.
    Weak,
}

/// The `ETag` header for a version.
pub(super) fn etag(version: Version) -> (HeaderName, String) {
    (header::ETAG, format!("\"{version}\""))
}

impl Conditions {
    /// Parses the preconditions of a GET or HEAD. A malformed `If-None-Match` matches nothing,
    /// which only costs a full response.
    pub(super) fn of_read(headers: &HeaderMap) -> Result<Conditions, Problem> {
        Ok(Conditions {
            if_match: versions(headers, &header::IF_MATCH, Comparison::Strong)?,
            if_none_match: versions(headers, &header::IF_NONE_MATCH, Comparison::Weak)
                .unwrap_or(None),
        })
    }

    /// Parses the preconditions of a PUT or DELETE. `If-Match: none` means the same as `--if none`.
    pub(super) fn of_write(headers: &HeaderMap) -> Result<Conditions, Problem> {
        let if_none_match = versions(headers, &header::IF_NONE_MATCH, Comparison::Weak)?;
        if matches!(
            elements(headers, &header::IF_MATCH)[..],
            [only] if only.eq_ignore_ascii_case(b"none")
        ) {
            return Ok(Conditions { if_match: None, if_none_match: Some(Versions::Any) });
        }
        Ok(Conditions {
            if_match: versions(headers, &header::IF_MATCH, Comparison::Strong)?,
            if_none_match,
        })
    }

    /// Refuses preconditions on a write of many keys, which has no entity tag.
    pub(super) fn refuse(headers: &HeaderMap) -> Result<(), Problem> {
        match [header::IF_MATCH, header::IF_NONE_MATCH]
            .into_iter()
            .find(|name| headers.contains_key(name))
        {
            Some(name) => Err(Problem::bad_request(format!(
                "the header {name} applies to a single key: use /v1/kv/{{key}}, or `if` in each \
                 change of a batch"
            ))),
            None => Ok(()),
        }
    }

    /// Returns whether a read of this version gets a 304 response. `If-Match` is evaluated first,
    /// and fails with 412.
    pub(super) fn is_not_modified(&self, key: &str, version: Version) -> Result<bool, Problem> {
        if self.if_match.as_ref().is_some_and(|versions| !versions.contains(version)) {
            return Err(CallError::from(Refused::Changed(key.into(), Some(version))).into());
        }
        Ok(self.if_none_match.as_ref().is_some_and(|versions| versions.contains(version)))
    }

    /// Attaches the preconditions to the last change of `write`, so that they are evaluated
    /// atomically with that change.
    pub(super) fn attach(self, mut write: Write) -> Write {
        if let Some(versions) = self.if_match {
            write = write.if_match(versions);
        }
        if let Some(versions) = self.if_none_match {
            write = write.if_none_match(versions);
        }
        write
    }
}

/// Returns the non-empty list elements of all headers with this name. A comma inside quotes belongs
/// to its entity tag.
fn elements<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Vec<&'a [u8]> {
    let lines = headers.get_all(name).into_iter().flat_map(|line| {
        let mut quoted = false;
        line.as_bytes().split(move |byte| {
            quoted ^= *byte == b'"';
            *byte == b',' && !quoted
        })
    });
    lines.map(<[u8]>::trim_ascii).filter(|element| !element.is_empty()).collect()
}

/// Returns the versions that the headers with this name match, or `None` if there is no such
/// header.
fn versions(
    headers: &HeaderMap,
    name: &HeaderName,
    comparison: Comparison,
) -> Result<Option<Versions>, Problem> {
    if !headers.contains_key(name) {
        return Ok(None);
    }
    let elements = elements(headers, name);
    if !elements.is_empty() && elements.iter().all(|element| *element == b"*") {
        return Ok(Some(Versions::Any));
    }
    let stamp = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<Version>().ok();
    let mut versions = Vec::new();
    for element in elements {
        let (weak, tag) = element.strip_prefix(b"W/").map_or((false, element), |tag| (true, tag));
        match tag {
            [b'"', opaque @ .., b'"']
                if !opaque.iter().any(|byte| *byte == b'"' || *byte <= b' ') =>
            {
                // Tags are compared byte by byte, so another spelling of the same numbers does not
                // match.
                let version =
                    stamp(opaque).filter(|version| version.to_string().as_bytes() == opaque);
                if !weak || comparison == Comparison::Weak {
                    versions.extend(version);
                }
            }
            // A version without its quotes, as the command line prints it.
            _ => versions.push(stamp(element).ok_or_else(|| {
                let element = String::from_utf8_lossy(element);
                Problem::bad_request(format!(
                    "{name}: `{element}` is not an entity tag: give `*` alone, or a list of ETag \
                     values"
                ))
            })?),
        }
    }
    Ok(Some(Versions::OneOf(versions)))
}
