/// The messages of the [`Rumor`](crate::Rumor) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<Id, Item> {
    /// A copy of a rumor, by push or in reply to a pull.
    Rumor {
        /// The item.
        item: Item,
        /// The number of hops from the origin. The value 255 means at least 255, or unknown.
        hop: u8,
    },
    /// Reports whether a rumor was useful to the node that received it.
    Feedback {
        /// The rumor.
        id: Id,
        /// Whether the node lacked it at the start of its cycle.
        was_new: bool,
    },
    /// Requests the receiver's hot rumors.
    Pull,
    /// Offers a hot rumor by its id, under minimization.
    Offer {
        /// The rumor.
        id: Id,
        /// The sender's counter.
        counter: u32,
    },
    /// Declines an offer because the sender has the rumor.
    Known {
        /// The rumor.
        id: Id,
        /// The sender's counter, or `None` if the rumor is no longer hot there.
        counter: Option<u32>,
    },
    /// Requests an offered rumor.
    Want(Id),
    /// Requests a contact in this cycle, under a connection limit.
    Call,
    /// Accepts a [`Call`](Message::Call).
    Accept,
    /// Refuses a [`Call`](Message::Call) because the connection limit has been reached.
    Busy,
}
