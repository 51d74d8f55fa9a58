//! The invariant of the cluster history: H1.

use bruit_stacks::history::{EntryId, Event, History};
use std::collections::BTreeSet;

/// The history entries that each host has acknowledged. An acknowledgement guarantees only that the entry is on its disk.
#[derive(Debug, Default)]
pub(super) struct Acknowledged(BTreeSet<(u32, EntryId)>);

impl Acknowledged {
    pub(super) fn hear(&mut self, node: u32, event: &Event) {
        if let Event::Stored(id) = event {
            self.0.insert((node, *id));
        }
    }

    /// Drops the entries of a host that lost its disk, since they may not have been replicated.
    pub(super) fn wiped(&mut self, node: u32) {
        self.0.retain(|asked| asked.0 != node);
    }

    /// Checks that all histories are equal and contain every entry that their hosts acknowledged. The error names the host.
    pub(super) fn agree<'a>(&self, histories: impl Iterator<Item = (u32, &'a History)>) -> Result<(), (u32, String)> {
        let histories: Vec<_> = histories.collect();
        let Some((first, one)) = histories.first() else { return Ok(()) };
        let of = |history: &'a History| (history.book().iter(), history.book().checkpoint());
        for (node, other) in &histories {
            let ((a, b), (c, d)) = (of(one), of(other));
            if !a.eq(c) || b != d {
                let (here, there) = (other.book().len(), one.book().len());
                return Err((*node, format!("history of {here} entries differs from the history of node {first} with {there} entries")));
            }
        }
        let lost = self.0.iter().find(|(host, id)| histories.iter().any(|h| h.0 == *host) && one.book().get(id).is_none());
        lost.map_or(Ok(()), |(host, id)| Err((*host, format!("acknowledged entry {id:?} was lost"))))
    }
}
