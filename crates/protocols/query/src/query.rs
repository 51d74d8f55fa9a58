//! The description of a query, and the selection of its members.

use crate::{DEFAULT_TIMEOUT, MAX_NAME, MAX_PAYLOAD, MAX_QUERIES, MAX_TIMEOUT};
use bruit_data_structures::{BadFilter, Filter};
use bruit_proto::{Duration, PeerId, Record};

/// A member that a query selects.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) id: PeerId,
    /// The member's session when it was selected.
    pub(crate) session: u64,
}

/// A named request, and the members that should run it. By default these are all live members, at
/// once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Query {
    pub(crate) name: String,
    pub(crate) payload: Vec<u8>,
    pub(crate) timeout: Duration,
    /// How long after the deadline the asker waits for an answer.
    pub(crate) grace: Duration,
    pub(crate) parallel: usize,
    pub(crate) stop_on_failure: bool,
    members: Vec<String>,
    globs: Vec<String>,
    tags: Vec<String>,
}

impl Query {
    /// Creates a query for the handlers of `name`, which has 1 to [`MAX_NAME`] bytes.
    pub fn new(name: impl Into<String>) -> Query {
        Query {
            name: name.into(),
            payload: Vec::new(),
            timeout: DEFAULT_TIMEOUT,
            grace: crate::ANSWER_GRACE,
            parallel: usize::MAX,
            stop_on_failure: false,
            members: Vec::new(),
            globs: Vec::new(),
            tags: Vec::new(),
        }
    }

    /// Sets the payload, of up to [`MAX_PAYLOAD`] bytes.
    pub fn payload(mut self, payload: impl Into<Vec<u8>>) -> Query {
        self.payload = payload.into();
        self
    }

    /// Selects the members whose names match `glob`, in which `*` matches any characters and `?`
    /// matches one. With several globs or [names](Query::member), a member must match one of them.
    pub fn node(mut self, glob: impl Into<String>) -> Query {
        self.globs.push(glob.into());
        self
    }

    /// Selects the member with exactly this name.
    pub fn member(mut self, name: impl Into<String>) -> Query {
        self.members.push(name.into());
        self
    }

    /// Requires a tag, given as `key=glob`. A member must match all of them.
    pub fn tag(mut self, filter: impl Into<String>) -> Query {
        self.tags.push(filter.into());
        self
    }

    /// Sets the time that each member has from the start of its turn: [`DEFAULT_TIMEOUT`] by
    /// default, and at most [`MAX_TIMEOUT`].
    pub fn timeout(mut self, timeout: Duration) -> Query {
        self.timeout = timeout;
        self
    }

    /// Reports a member that has not answered at its deadline, instead of waiting
    /// [`ANSWER_GRACE`](crate::ANSWER_GRACE) longer for the failure of a handler that is stopped
    /// then.
    pub fn without_grace(mut self) -> Query {
        self.grace = Duration::ZERO;
        self
    }

    /// Runs the query on at most `members` members at a time, in order of name.
    pub fn parallel(mut self, members: usize) -> Query {
        self.parallel = members;
        self
    }

    /// Skips the members whose turn has not started once any outcome is not a success.
    pub fn stop_on_failure(mut self) -> Query {
        self.stop_on_failure = true;
        self
    }

    /// Returns the exact names of the selected members, or `None` if the selection depends on the
    /// member list.
    pub fn named_members(&self) -> Option<&[String]> {
        (self.globs.is_empty() && !self.members.is_empty()).then_some(&self.members)
    }

    /// Returns the time within which the members must start the query.
    pub fn time_limit(&self) -> Duration {
        self.timeout
    }

    /// Checks the query against its limits.
    ///
    /// # Errors
    /// Returns the first limit that it exceeds.
    pub fn check(&self) -> Result<(), InvalidQuery> {
        check_name(&self.name)?;
        if self.payload.len() > MAX_PAYLOAD {
            return Err(InvalidQuery::PayloadTooLarge(self.payload.len()));
        }
        if self.timeout.is_zero() || self.timeout > MAX_TIMEOUT {
            return Err(InvalidQuery::Timeout(self.timeout));
        }
        if self.parallel == 0 { Err(InvalidQuery::ZeroParallelism) } else { Ok(()) }
    }

    /// Returns the matching `members`, in order of name.
    pub(crate) fn select<'a>(
        &self,
        members: impl Iterator<Item = &'a Record>,
    ) -> Result<Vec<Member>, InvalidQuery> {
        let tags = Filter::parse(self.tags.iter().map(String::as_str))?;
        let globs = self
            .globs
            .iter()
            .map(|glob| Filter::all().node(glob))
            .collect::<Result<Vec<_>, _>>()?;
        let is_named = |member: &Record| {
            (globs.is_empty() && self.members.is_empty())
                || self.members.iter().any(|name| name == member.name())
                || globs.iter().any(|glob| glob.matches(member.name(), member.tags()))
        };
        let matching =
            members.filter(|member| is_named(member) && tags.matches(member.name(), member.tags()));
        let mut selected: Vec<_> = matching
            .map(|member| Member {
                name: member.name().into(),
                id: member.id(),
                session: member.session(),
            })
            .collect();
        selected.sort_unstable();
        Ok(selected)
    }
}

/// Checks the name of a query.
///
/// # Errors
/// [`InvalidQuery::Name`] if it is empty or longer than [`MAX_NAME`].
pub fn check_name(name: &str) -> Result<(), InvalidQuery> {
    if (1..=MAX_NAME).contains(&name.len()) { Ok(()) } else { Err(InvalidQuery::Name(name.len())) }
}

/// The reason why a query was not started.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidQuery {
    /// The name's size in bytes, which is zero or exceeds [`MAX_NAME`].
    #[error("invalid query name: {0} bytes; use 1 to {MAX_NAME}")]
    Name(usize),
    /// The payload's size in bytes, which exceeds [`MAX_PAYLOAD`].
    #[error("payload is too large: {0} bytes; send at most {MAX_PAYLOAD}")]
    PayloadTooLarge(usize),
    /// The timeout, which is zero or exceeds [`MAX_TIMEOUT`].
    #[error("invalid timeout {0:?}: use more than zero and at most {MAX_TIMEOUT:?}")]
    Timeout(Duration),
    /// The parallelism is zero.
    #[error("invalid parallelism 0: use at least 1")]
    ZeroParallelism,
    /// A name glob or tag filter is invalid.
    #[error(transparent)]
    Filter(#[from] BadFilter),
    /// No live member matches.
    #[error("no live member matches the query{}", describe_dead(.down))]
    NoMatch {
        /// The names of the failed members that match.
        down: Vec<String>,
    },
    /// The node has partial membership, so it does not know all members.
    #[error("queries need full membership, and this node has partial membership")]
    PartialMembership,
    /// [`MAX_QUERIES`] other queries of this node are in progress.
    #[error("too many queries in progress (limit {MAX_QUERIES}); wait for one to complete")]
    TooManyQueries,
    /// The node has not found its cluster or is cut off from it, so it does not know all members.
    #[error("this node is not in contact with its cluster, so it cannot select members")]
    NoCluster,
}

/// Returns the end of the message of [`InvalidQuery::NoMatch`].
fn describe_dead(down: &[String]) -> String {
    match down {
        [] => String::new(),
        [name] => format!(": {name} matches but is dead"),
        [name, others @ ..] => format!(": {name} and {} more match but are dead", others.len()),
    }
}
