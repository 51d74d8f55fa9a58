//! The push phase of [`Exchange::PushThenPull`].

use crate::config::Exchange;
use crate::message::Message;
use crate::rumor::{Cx, MAX_RUMORS_PER_CYCLE, Rumor};
use bruit_data_structures::Set;

impl<S: Set> Rumor<S> {
    /// Sends each rumor that is within its first hops to several peers, once.
    pub(crate) fn flood(&mut self, cx: Cx<'_, '_, S>) {
        let Exchange::PushThenPull { copies, hops } = self.config.exchange else { return };
        for hot in self
            .hot
            .iter_mut()
            .filter(|hot| hot.hop < hops)
            .take(MAX_RUMORS_PER_CYCLE / copies as usize)
        {
            let next = hot.hop + 1;
            let mut to = Vec::new();
            hot.hop = u8::MAX;
            cx.pick(copies, &|_| false, &mut to);
            for (peer, item) in
                to.into_iter().filter_map(|peer| Some((peer, self.set.get(hot.id)?)))
            {
                self.counters.told += 1;
                cx.send(peer, Message::Rumor { item, hop: next });
            }
        }
    }
}
