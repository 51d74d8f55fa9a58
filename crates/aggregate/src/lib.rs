//! What a whole cluster adds up to: count, sum, average, least and greatest, quantiles, the top of a number that each node
//! says.
//!
//! [`Aggregate`] asks down a tree, and answers are merged on the way up. There is no tree to keep: whoever asks cuts the ring of
//! ids into segments and asks the first member of each for all of it, and so on, as in k-ary search ([`bruit_kit::Ring`]).
//!
//! * **Nobody is counted twice, and who is left out is named.** A question says which members a segment has, by a hash. Who knows
//!   others answers for itself alone, and the asker cuts the rest of the segment anew by its own table. So an answer is always
//!   about the members that the asker knew when it asked.
//! * **What is lost is asked for again**, each 20 ms at first. Whoever stays silent is passed over: the asker asks those below it.
//! * **Where nobody knows all members** ([`among_neighbours`](Aggregate::among_neighbours)) a question goes from neighbour to neighbour,
//!   and the answers come back the way it came: Chang's echo algorithm (1982).
//! * **A question that is kept** is asked each second by the member next to its place on the ring, and what it found goes out with
//!   the next round: two messages a node and second, and none if nobody wants to know.
//!
//! [`averaging`] has the gossip protocols that average without a tree.

mod aggregate;
pub mod averaging;
mod config;
mod counters;
mod message;
mod number;
mod overload;
mod question;
mod replies;
mod seen;
mod sketch;
mod standing_query;
mod task;
mod totals;
mod waves;

pub use aggregate::{Aggregate, Answer, Event, MAX_ASKED, MAX_WAIT, Timer};
pub use bruit_kit::{Breach, Schema};
pub use config::Config;
pub use counters::Counters;
pub use message::{Ask, Below, Message, Round, Wave};
pub use number::{MAX_NAME, MAX_NUMBERS, Read, Refused};
pub use question::{MAX_TOP, Question};
pub use sketch::{MAX_SKETCH, Sketch};
pub use standing_query::MAX_KEPT;
pub use totals::{Held, MAX_MISSING, MAX_NAMES, Totals};
