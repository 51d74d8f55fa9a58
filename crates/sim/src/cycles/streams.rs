use bruit_proto::{Offer, StreamId, StreamNews, Why};

/// What travels on a stream, a wave at a time.
pub(super) enum Step<M> {
    /// Somebody calls.
    Dial,
    /// A word.
    Said(M),
    /// What the protocol at the other end is told.
    Told(StreamNews),
}

/// A step on its way to a place.
pub(super) struct Due<M> {
    pub(super) to: u32,
    pub(super) stream: StreamId,
    pub(super) step: Step<M>,
}

/// One stream: its two ends, who opened it first, and which of them closed theirs.
struct Ends {
    places: [u32; 2],
    shut: [bool; 2],
}

/// Streams in a world of waves: a dial takes two, a word one, and credit has no end. Both ends know a stream by one number.
pub(super) struct Streams<M> {
    /// By number.
    all: Vec<Ends>,
    due: Vec<Due<M>>,
    woken: Vec<StreamId>,
}

impl<M> Default for Streams<M> {
    fn default() -> Self {
        Streams { all: Vec::new(), due: Vec::new(), woken: Vec::new() }
    }
}

impl<M> Streams<M> {
    pub(super) fn open(&mut self, from: u32, to: u32) -> StreamId {
        let stream = StreamId(self.all.len() as u64);
        self.all.push(Ends { places: [from, to], shut: [false; 2] });
        self.due.push(Due { to, stream, step: Step::Dial });
        stream
    }

    /// Says it to the other end, if there is one.
    pub(super) fn say(&mut self, from: u32, stream: StreamId, message: M) {
        self.pass(from, stream, Step::Said(message));
    }

    /// The place at the other end hears of a step in the next wave.
    pub(super) fn pass(&mut self, from: u32, stream: StreamId, step: Step<M>) {
        if stream.0 < self.all.len() as u64 {
            self.due.push(Due { to: self.other(from, stream), stream, step });
        }
    }

    /// The place at the other end of a stream that there is.
    pub(super) fn other(&self, end: u32, stream: StreamId) -> u32 {
        let places = self.all[stream.0 as usize].places;
        places[usize::from(places[0] == end)]
    }

    /// An end closes its side; when both have, both are told.
    pub(super) fn close(&mut self, from: u32, stream: StreamId) {
        let Some(ends) = self.all.get_mut(stream.0 as usize) else { return };
        let before = ends.shut;
        ends.shut[usize::from(ends.places[0] != from)] = true;
        if ends.shut == [true; 2] && before != ends.shut {
            let told = |to: u32| Due { to, stream, step: Step::Told(StreamNews::Closed(Why::Done)) };
            self.due.extend(ends.places.map(told));
        }
    }

    pub(super) fn wake(&mut self, stream: StreamId) {
        self.woken.push(stream);
    }

    pub(super) fn next_woken(&mut self) -> Option<StreamId> {
        self.woken.pop()
    }

    /// What is heard in this wave.
    pub(super) fn take_due(&mut self) -> Vec<Due<M>> {
        std::mem::take(&mut self.due)
    }

    pub(super) fn is_under_way(&self) -> bool {
        !self.due.is_empty()
    }
}

/// Room without end.
pub(super) struct Endless<M>(pub(super) Vec<M>);

impl<M> Offer<M> for Endless<M> {
    fn offer(&mut self, message: M) -> Result<(), M> {
        self.0.push(message);
        Ok(())
    }
    fn left(&self) -> usize {
        usize::MAX
    }
}
