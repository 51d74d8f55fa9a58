/// The messages of the [`Rumor`](crate::Rumor) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<Id, Item> {
    /// A rumor and its hop count.
    Tell(Item, u8),
    /// Feedback on a rumor: `true` if it was new to the node that received it.
    Heard(Id, bool),
    /// A pull request for the receiver's hot rumors.
    Ask,
    /// Offers a hot rumor by id, with the sender's counter.
    Have(Id, u32),
    /// Declines an offer because the sender has the rumor. Carries its counter, or `u32::MAX` if
    /// the rumor is no longer hot.
    Known(Id, u32),
    /// Requests an offered rumor.
    Want(Id),
    /// Requests a contact in this cycle, under a connection limit.
    Call,
    /// Accepts a [`Call`](Message::Call).
    Accept,
    /// Refuses a [`Call`](Message::Call) because the connection limit has been reached.
    Busy,
}
