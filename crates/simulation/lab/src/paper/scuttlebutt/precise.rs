use bruit_proto::{Context, Duration, Origin, PeerId, Protocol};
use std::cmp::Reverse;
use std::sync::Arc;

/// The version of one key and its write time, in milliseconds on the owner's wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Entry {
    version: u64,
    at: u64,
}

/// Precise reconciliation (van Renesse et al. 2008, section 3.1), the paper's baseline for the
/// other orderings.
///
/// Peers exchange the version of every key and send the exact difference, newest first, up to a
/// limit. No bruit protocol does this, because a digest of every key costs as much as the ordering
/// saves.
#[derive(Debug)]
pub(super) struct Precise {
    me: u32,
    participants: u32,
    keys: u32,
    /// The maximum number of values per message.
    values: usize,
    /// The entries, ordered by owner and then by key.
    held: Vec<Entry>,
    version: u64,
}

/// The version of every key, ordered by owner and then by key.
type Digest = Arc<[u64]>;

#[derive(Clone, Debug)]
pub(super) enum Message {
    Syn(Digest),
    Ack(Digest, Vec<(u32, Entry)>),
    Ack2(Vec<(u32, Entry)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Timer {
    Round,
}

const ROUND: Duration = Duration::from_secs(1);

impl Precise {
    /// Creates the participant with zero-based index `me`. Each participant owns `keys` keys.
    pub(super) fn new(me: u32, participants: u32, keys: u32, values: usize) -> Precise {
        let held = vec![Entry::default(); (participants * keys) as usize];
        Precise { me, participants, keys, values, held, version: 0 }
    }

    /// Writes a new value to a local key and returns its version.
    pub(super) fn write(&mut self, cx: &mut Context<'_, Self>, key: u32) -> u64 {
        self.version += 1;
        self.held[(self.me * self.keys + key) as usize] =
            Entry { version: self.version, at: cx.wall.0 };
        self.version
    }

    /// Returns the versions, ordered by owner and then by key. A missing value has version zero.
    pub(super) fn versions(&self) -> impl Iterator<Item = u64> {
        self.held.iter().map(|held| held.version)
    }

    fn digest(&self) -> Digest {
        self.versions().collect()
    }

    /// Returns the entries that the sender of `digest` lacks, newest first, up to the message
    /// limit.
    fn delta_for(&self, digest: &Digest) -> Vec<(u32, Entry)> {
        let all = (0..).zip(&self.held).zip(digest.iter());
        let mut updates: Vec<(u32, Entry)> = all
            .filter(|((_, held), theirs)| held.version > **theirs)
            .map(|((i, held), _)| (i, *held))
            .collect();
        updates.sort_unstable_by_key(|(i, held)| (Reverse(held.at), *i));
        updates.truncate(self.values);
        updates
    }

    fn merge(&mut self, updates: Vec<(u32, Entry)>) {
        for (i, held) in updates {
            let mine = &mut self.held[i as usize];
            if held.version > mine.version {
                *mine = held;
            }
        }
    }
}

impl Protocol for Precise {
    type Message = Message;
    type Timer = Timer;
    type Event = ();

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        let first = cx.rng.between(Duration::ZERO, ROUND);
        cx.set(Timer::Round, first);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Syn(theirs) => {
                cx.reply(from.path, Message::Ack(self.digest(), self.delta_for(&theirs)))
            }
            Message::Ack(theirs, updates) => {
                self.merge(updates);
                cx.reply(from.path, Message::Ack2(self.delta_for(&theirs)));
            }
            Message::Ack2(updates) => self.merge(updates),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, Timer::Round: Timer) {
        let other = cx.rng.below(self.participants - 1);
        let peer = other + u32::from(other >= self.me);
        cx.send(PeerId(u64::from(peer) + 1), Message::Syn(self.digest()));
        cx.set(Timer::Round, ROUND);
    }
}
