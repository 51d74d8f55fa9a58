/// A fault that crashes a node partway through a send loop. Packets after a given number of sends
/// are discarded.
pub struct CrashMidSend<M> {
    /// The node to crash, or `u32::MAX` once that node has been replaced.
    pub(crate) node: u32,
    /// The number of sends left before the crash.
    left: u32,
    /// Selects the messages that count as sends of the loop.
    counts: fn(&M) -> bool,
    completed: u32,
    suppressed: u64,
}

impl<M> CrashMidSend<M> {
    /// Creates a fault that crashes `node` after it has sent `left` messages for which `counts`
    /// returns `true`.
    pub fn new(node: u32, left: u32, counts: fn(&M) -> bool) -> CrashMidSend<M> {
        CrashMidSend { node, left, counts, completed: 0, suppressed: 0 }
    }

    /// Returns how many of the packets of one turn, taken in order, are sent before the crash.
    pub(crate) fn let_through<'a>(&mut self, packets: impl Iterator<Item = &'a [M]>) -> usize
    where
        M: 'a,
    {
        let mut sent = 0;
        for packet in packets {
            let sends = packet.iter().filter(|message| (self.counts)(message)).count() as u32;
            if self.left > 0 && sends <= self.left {
                self.left -= sends;
                self.completed += sends;
                sent += 1;
            } else {
                self.left = 0;
                self.suppressed += u64::from(sends);
            }
        }
        sent
    }

    /// Disarms the fault if it targets `node`, so that the node's replacement does not crash.
    pub(crate) fn replaced(&mut self, node: u32) {
        if self.node == node {
            self.node = u32::MAX;
        }
    }

    /// Returns `true` once the node has used up its sends.
    pub(crate) fn has_crashed(&self) -> bool {
        self.left == 0
    }

    /// Returns the number of counted sends that the node has completed.
    pub fn completed(&self) -> u32 {
        self.completed
    }

    /// Returns the number of counted sends that were discarded because of the crash.
    pub fn suppressed(&self) -> u64 {
        self.suppressed
    }
}
