use bruit_proto::{Malformed, Reader, Tags, put_bytes, varint_size};

/// Selects the nodes that an event or query addresses, by name and tags. A node must match *all*
/// conditions, and an empty filter matches every node.
///
/// A tag condition (a *term*) has the form `key=glob`, where `*` matches any characters and `?`
/// matches one. A node without that tag does not match. The node name can be matched against a glob
/// too.
///
/// Filters use globs rather than regular expressions because every node evaluates them. A filter
/// must mean the same in every version and implementation, and its cost must be bounded by the
/// pattern length times the text length.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Filter {
    node: Option<Box<str>>,
    terms: Vec<(Box<str>, Box<str>)>,
}

/// The flag in the first encoded byte (the term count) that indicates that a name glob follows.
const NODE: u8 = 0x08;

/// The error for an invalid [`Filter`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadFilter {
    /// The term is not of the form `key=glob`.
    #[error("invalid filter {0:?}: expected key=glob")]
    Term(String),
    /// The number of terms exceeds [`Filter::MAX_TERMS`].
    #[error("filter has too many terms: {0}; use at most {max}", max = Filter::MAX_TERMS)]
    Terms(usize),
    /// The total size of the keys and globs exceeds [`Filter::MAX_BYTES`].
    #[error("filter is too long: {0} bytes; shorten it to at most {max}", max = Filter::MAX_BYTES)]
    Bytes(usize),
}

impl Filter {
    /// The maximum number of terms: 4.
    pub const MAX_TERMS: usize = 4;
    /// The maximum total size of all keys and globs, including the name glob: 128 bytes.
    pub const MAX_BYTES: usize = 128;

    /// Returns the filter that matches every node.
    pub const fn all() -> Filter {
        Filter { node: None, terms: Vec::new() }
    }

    /// Creates a filter that requires all of `terms`, each a tag key and a glob for its value.
    ///
    /// # Errors
    /// [`BadFilter`] if a key is empty, or the terms are too many or too long.
    pub fn tags<'a>(
        terms: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Filter, BadFilter> {
        let terms = terms.into_iter().map(|(key, glob)| (key.into(), glob.into())).collect();
        Filter { node: None, terms }.checked()
    }

    /// Restricts the filter to nodes whose names match `glob`.
    ///
    /// # Errors
    /// [`BadFilter`] if the filter would exceed [`MAX_BYTES`](Filter::MAX_BYTES).
    pub fn node(self, glob: &str) -> Result<Filter, BadFilter> {
        Filter { node: Some(glob.into()), ..self }.checked()
    }

    fn checked(self) -> Result<Filter, BadFilter> {
        if let Some((key, glob)) = self.terms.iter().find(|x| x.0.is_empty()) {
            return Err(BadFilter::Term(format!("{key}={glob}")));
        }
        if self.terms.len() > Filter::MAX_TERMS {
            return Err(BadFilter::Terms(self.terms.len()));
        }
        if self.bytes() > Filter::MAX_BYTES {
            return Err(BadFilter::Bytes(self.bytes()));
        }
        Ok(self)
    }

    /// Parses a filter from terms such as `role=web` and `zone=eu-*`.
    ///
    /// # Errors
    /// [`BadFilter`] if a term has no `=` or an empty key, or the terms are too many or too long.
    pub fn parse<'a>(terms: impl IntoIterator<Item = &'a str>) -> Result<Filter, BadFilter> {
        let split =
            |term: &'a str| term.split_once('=').ok_or_else(|| BadFilter::Term(term.into()));
        Filter::tags(terms.into_iter().map(split).collect::<Result<Vec<_>, _>>()?)
    }

    /// Returns whether a node with this name and these tags matches.
    pub fn matches(&self, name: &str, tags: &Tags) -> bool {
        let named = self.node.iter().all(|glob| matches(glob.as_bytes(), name.as_bytes()));
        named
            && self.terms.iter().all(|(key, glob)| {
                tags.get(key).is_some_and(|value| matches(glob.as_bytes(), value.as_bytes()))
            })
    }

    /// Returns the glob for node names, if any.
    pub fn node_glob(&self) -> Option<&str> {
        self.node.as_deref()
    }

    /// Iterates over the terms as (key, glob).
    pub fn terms(&self) -> impl Iterator<Item = (&str, &str)> {
        self.terms.iter().map(|(key, glob)| (&**key, &**glob))
    }

    fn bytes(&self) -> usize {
        let terms = self.terms.iter().map(|(key, glob)| key.len() + glob.len());
        terms.sum::<usize>() + self.node.as_ref().map_or(0, |glob| glob.len())
    }

    /// Appends the encoded filter. `flags` are the caller's, and occupy the high four bits of the
    /// first byte.
    pub fn encode(&self, flags: u8, out: &mut Vec<u8>) {
        out.push(self.terms.len() as u8 | if self.node.is_some() { NODE } else { 0 } | flags);
        if let Some(glob) = &self.node {
            put_bytes(out, glob.as_bytes());
        }
        for (key, glob) in &self.terms {
            put_bytes(out, key.as_bytes());
            put_bytes(out, glob.as_bytes());
        }
    }

    /// Decodes a filter, and returns it with the caller's flags from the high four bits of the
    /// first byte.
    ///
    /// # Errors
    /// [`Malformed`] if the input is truncated or the filter is invalid.
    pub fn decode(input: &mut Reader<'_>) -> Result<(Filter, u8), Malformed> {
        let first = input.u8()?;
        let count = first & 0x07;
        if usize::from(count) > Filter::MAX_TERMS {
            return Err(Malformed("filter with too many terms"));
        }
        let node =
            if first & NODE == 0 { None } else { Some(input.text(Filter::MAX_BYTES)?.into()) };
        let mut terms = Vec::new();
        for _ in 0..count {
            terms.push((
                input.text(Filter::MAX_BYTES)?.into(),
                input.text(Filter::MAX_BYTES)?.into(),
            ));
        }
        let filter = Filter { node, terms }.checked().map_err(|_| Malformed("invalid filter"))?;
        Ok((filter, first & 0xF0))
    }

    /// Returns the number of bytes that [`encode`](Filter::encode) appends.
    pub fn size(&self) -> usize {
        let bytes = |text: &str| varint_size(text.len() as u64) + text.len();
        let terms = self.terms.iter().map(|(key, glob)| bytes(key) + bytes(glob));
        1 + terms.sum::<usize>() + self.node.as_ref().map_or(0, |glob| bytes(glob))
    }
}

/// Matches a glob, backtracking only to the last `*`. This takes at most |glob| x |text| steps,
/// which the limits cap at 128 x 512.
///
/// `?` matches one UTF-8 character: a lead byte and its continuation bytes.
fn matches(glob: &[u8], text: &[u8]) -> bool {
    let mut g = 0;
    let mut t = 0;
    let mut star = None;
    while t < text.len() {
        match glob.get(g) {
            Some(b'*') => {
                star = Some((g, t));
                g += 1;
            }
            Some(b'?') => {
                g += 1;
                t = next_char(text, t);
            }
            Some(byte) if *byte == text[t] => {
                g += 1;
                t += 1;
            }
            _ => {
                let Some((at, from)) = star else { return false };
                let from = next_char(text, from);
                star = Some((at, from));
                g = at + 1;
                t = from;
            }
        }
    }
    glob[g..].iter().all(|byte| *byte == b'*')
}

/// Returns the offset of the character that follows the one at offset `i`.
fn next_char(text: &[u8], i: usize) -> usize {
    text[i + 1..].iter().position(|b| b & 0xC0 != 0x80).map_or(text.len(), |n| i + 1 + n)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(glob: &str, yes: &[&str], no: &[&str]) {
        let filter = Filter::tags([("k", glob)]).unwrap();
        let with = |value: &str| [("k", value)].into_iter().collect::<Tags>();
        yes.iter().for_each(|value| assert!(filter.matches("n", &with(value)), "{glob} {value}"));
        no.iter().for_each(|value| assert!(!filter.matches("n", &with(value)), "{glob} {value}"));
    }

    #[test]
    fn globs() {
        check("web", &["web"], &["", "we", "webs", "xweb"]);
        check("", &[""], &["x"]);
        check("*", &["", "anything"], &[]);
        check("eu-*", &["eu-", "eu-west"], &["eu", "us-eu-"]);
        check("*-1", &["a-1", "-1-1", "-1"], &["a-12", "1"]);
        check("a*b*c", &["abc", "a__b__b_c"], &["ac", "abcd", "acb"]);
        check("?", &["x", "é"], &["", "xy"]);
        check("*?é", &["xé", "ééé"], &["é", "xe"]);
        check(&"*a".repeat(40), &[&"a".repeat(40)], &[&"ab".repeat(100)]);
    }

    #[test]
    fn all_terms_must_match() {
        let tags: Tags = [("role", "web"), ("zone", "eu-1")].into_iter().collect();
        let matches =
            |terms: &[&str]| Filter::parse(terms.iter().copied()).unwrap().matches("n1", &tags);
        assert!(matches(&[]));
        assert!(matches(&["role=web", "zone=eu-*"]));
        assert!(!matches(&["role=web", "zone=us-*"]));
        assert!(!matches(&["rack=*"]));
    }

    #[test]
    fn name_glob_and_tags_must_both_match() {
        let tags: Tags = [("role", "web")].into_iter().collect();
        let filter = Filter::parse(["role=web"]).unwrap().node("n1*").unwrap();
        assert!(filter.matches("n1", &tags) && filter.matches("n12", &tags));
        assert!(!filter.matches("n2", &tags) && !filter.matches("n1", &Tags::default()));
        assert_eq!(Filter::all().node(&"n".repeat(129)), Err(BadFilter::Bytes(129)));
    }

    #[test]
    fn invalid_filters_are_rejected() {
        assert_eq!(Filter::parse(["role"]), Err(BadFilter::Term("role".into())));
        assert_eq!(Filter::parse(["=x"]), Err(BadFilter::Term("=x".into())));
        assert_eq!(Filter::parse(["a=b"; 5]), Err(BadFilter::Terms(5)));
        assert_eq!(Filter::tags([("k", &*"v".repeat(128))]), Err(BadFilter::Bytes(129)));
    }
}
