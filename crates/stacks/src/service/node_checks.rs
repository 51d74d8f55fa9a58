//! The results of a node's own checks, in one value of its endpoint state.
//!
//! They are for display: the status of each instance already includes them. The key and the marker
//! are those of instances, so applications cannot change the value.

use super::shards::Named;
use super::{MAX_REASON_LEN, ServiceError, Status};
use crate::stack::{Cx, Protocols, Stack};
use bruit_proto::Record;
use bruit_state::State;
use std::sync::Arc;

pub(super) const KEY: &str = "@:checks";
/// The default limit of a value.
const MAX_SIZE: usize = 512;
/// The code of each status, the worst first.
const CODES: [(Status, &str); 3] =
    [(Status::Failing, "f"), (Status::Warning, "w"), (Status::Passing, "p")];

/// The result of a check that concerns a whole node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeCheck {
    /// The id of the check.
    pub id: String,
    /// Whether it passes, has a warning or fails.
    pub status: Status,
    /// Why it does not pass, or nothing.
    pub reason: String,
}

impl NodeCheck {
    /// Creates a result. Control characters become spaces, and the reason is cut to
    /// [`MAX_REASON_LEN`] bytes.
    pub fn new(id: &str, status: Status, reason: &str) -> NodeCheck {
        let end = (0..=MAX_REASON_LEN).rfind(|end| reason.is_char_boundary(*end)).unwrap_or(0);
        let [id, reason] = [id, &reason[..end]].map(|text| text.replace(char::is_control, " "));
        NodeCheck { id, status, reason }
    }
}

/// An entry of the catalog.
#[derive(Clone, Debug)]
pub(super) struct NodeChecks {
    pub(super) node: Arc<str>,
    pub(super) checks: Arc<[NodeCheck]>,
}

impl Named for NodeChecks {
    fn name(&self) -> &str {
        &self.node
    }
}

fn header(record: &Record) -> String {
    format!("service/3 checks {:x}", record.session())
}

/// Returns the checks that the process of `record` has published, or `None` without its value.
pub(super) fn read(state: &State, record: &Record) -> Option<Vec<NodeCheck>> {
    let list = state.get(record.id(), KEY)?.value.strip_prefix(&header(record))?;
    let fields: Vec<&str> = list.split('\t').skip(1).collect();
    let decode = |fields: &[&str]| {
        let (status, _) = CODES.iter().find(|(_, code)| *code == fields[0])?;
        Some(NodeCheck::new(fields[1], *status, fields[2]))
    };
    Some(fields.chunks_exact(3).filter_map(decode).collect())
}

impl Stack {
    /// Publishes as many of this node's checks as fit in one value, the worst first.
    ///
    /// # Errors
    /// Returns [`ServiceError::Disabled`] if endpoint state is absent or refuses the value.
    pub fn publish_node_checks(
        &mut self,
        cx: Cx<'_, '_>,
        checks: &[NodeCheck],
    ) -> Result<(), ServiceError> {
        self.command(cx, |protocols, cx| protocols.write_node_checks(cx, checks))
    }
}

impl Protocols {
    pub(super) fn write_node_checks(
        &mut self,
        cx: Cx<'_, '_>,
        checks: &[NodeCheck],
    ) -> Result<(), ServiceError> {
        let mut value = header(&self.swim().me().record);
        for (status, code) in CODES {
            for NodeCheck { id, reason, .. } in checks.iter().filter(|check| check.status == status)
            {
                let entry = format!("\t{code}\t{id}\t{reason}");
                if value.len() + entry.len() <= MAX_SIZE {
                    value += &entry;
                }
            }
        }
        let outcome = self.change_state(cx, |state, cx| state.set_internal(cx, KEY, &value));
        outcome.and_then(Result::ok).map(drop).ok_or(ServiceError::Disabled)
    }
}
