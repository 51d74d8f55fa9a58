//! The invariant of the cluster history: H1.

use bruit_stacks::history::{EntryId, Event, History};
use std::collections::BTreeSet;

/// The history entries that each host has acknowledged. An acknowledgement guarantees only that the
/// entry is on its disk.
#[derive(Debug, Default)]
pub(super) struct AcknowledgedEntries(BTreeSet<(u32, EntryId)>);

impl AcknowledgedEntries {
    pub(super) fn record(&mut self, node: u32, event: &Event) {
        if let Event::Stored(id) = event {
            self.0.insert((node, *id));
        }
    }

    /// Drops the entries of a host that lost its disk, since they may not have been replicated.
    pub(super) fn wiped(&mut self, node: u32) {
        self.0.retain(|entry| entry.0 != node);
    }

    /// Checks that all histories are equal and contain every entry that their hosts acknowledged.
    /// The error names the host.
    pub(super) fn check_converged<'a>(
        &self,
        histories: impl Iterator<Item = (u32, &'a History)>,
    ) -> Result<(), (u32, String)> {
        let histories: Vec<_> = histories.collect();
        let Some((first, reference)) = histories.first() else { return Ok(()) };
        let contents = |history: &'a History| (history.log().iter(), history.log().checkpoint());
        for (node, other) in &histories {
            let (a, b) = contents(reference);
            let (c, d) = contents(other);
            if !a.eq(c) || b != d {
                let len = other.log().len();
                let reference_len = reference.log().len();
                return Err((
                    *node,
                    format!(
                        "history of {len} entries differs from the history of node {first} with \
                         {reference_len} entries"
                    ),
                ));
            }
        }
        let lost = self.0.iter().find(|(host, id)| {
            histories.iter().any(|h| h.0 == *host) && reference.log().get(id).is_none()
        });
        lost.map_or(Ok(()), |(host, id)| {
            Err((*host, format!("acknowledged entry {id:?} was lost")))
        })
    }
}
