use bruit_data_structures::Invalid;
use bruit_proto::PeerId;
use std::time::Duration;

/// The root of a computed tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Root {
    /// Each origin is the root of its own tree, which spreads the load over all nodes.
    Origin,
    /// All origins share one tree rooted at this node or, if it is down, at its successor in id
    /// order.
    Given(PeerId),
}

/// The method by which the tree is built.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Build {
    /// Each node computes its own parent and children from its peer table. All nodes must have the
    /// same table.
    Computed(Root),
    /// Each node requests a parent, starting at this root. A node that has reached its fan-out
    /// redirects it to a child.
    Joined(PeerId),
}

/// The reach of a repair request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Requests go to every peer, as to SRM's group, but to at most
    /// [`GROUP`](crate::tree::Config::GROUP) of them.
    Group,
    /// Requests travel one hop along the tree, to the parent and children, or two hops (the
    /// restricted scope of TMTP: Yavatkar, Griffioen, Sudan 1995, "A reliable dissemination
    /// protocol for interactive collaborative applications").
    Hops(u8),
}

/// The method by which lost items are repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repair {
    /// Lost items are not repaired.
    None,
    /// Children acknowledge with a bitmap, and the parent retransmits missing items from its cache.
    Ack {
        /// The interval at which a child acknowledges and a parent polls children that have not.
        every: Duration,
        /// The number of consecutive times that a parent polls an unresponsive child.
        tries: u32,
    },
    /// A node requests a missing item, and any node that has it replies. Both first wait for a
    /// random delay, and suppress their message if another node sends it first.
    Nak {
        /// SRM's C1 and C2: a request waits for U[C1 d, (C1 + C2) d], where d is the distance to
        /// the origin.
        ask: [u32; 2],
        /// SRM's D1 and D2: a repair waits for U[D1 d, (D1 + D2) d], where d is the distance to the
        /// requester.
        answer: [u32; 2],
        /// The one-way latency of a hop. A distance is a hop count times this.
        hop: Duration,
        /// The reach of requests and repairs.
        scope: Scope,
        /// The delay from an origin's last item to its first session message, which announces its
        /// highest sequence number. The delay doubles for each further one.
        session: Duration,
        /// The number of session messages that follow the last item.
        sessions: u32,
    },
}

impl Repair {
    /// ACK repair with an interval of 100 ms.
    pub const ACK: Repair = Repair::Ack { every: Duration::from_millis(100), tries: 10 };
    /// NAK repair for 1 ms links, with SRM's C1 = C2 = 2, and its D1 = D2 = 1 for small scopes.
    pub const NAK: Repair = Repair::Nak {
        ask: [2, 2],
        answer: [1, 1],
        hop: Duration::from_millis(1),
        scope: Scope::Hops(1),
        session: Duration::from_millis(50),
        sessions: 8,
    };

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        match *self {
            Repair::None => Ok(()),
            Repair::Ack { every, tries } => {
                Invalid::unless(
                    !every.is_zero(),
                    "the acknowledgement interval must be greater than zero",
                )?;
                Invalid::unless(
                    (1..=1000).contains(&tries),
                    "an unresponsive child must be polled from 1 to 1,000 times",
                )
            }
            Repair::Nak { ask, answer, hop, scope, session, sessions } => {
                Invalid::unless(
                    ask.iter().chain(&answer).all(|c| *c <= 10_000),
                    "NAK delay factors must be at most 10,000",
                )?;
                Invalid::unless(
                    !hop.is_zero() && hop <= Duration::from_secs(10),
                    "the hop latency must be above zero and at most 10 s",
                )?;
                // Nodes with different peer tables may form cycles, in which a request with a
                // longer reach would loop.
                Invalid::unless(
                    !matches!(scope, Scope::Hops(0 | 3..)),
                    "the NAK scope must be 1 or 2 hops, or the group",
                )?;
                Invalid::unless(
                    !session.is_zero() && session <= Duration::from_secs(60),
                    "the delay of the first session message must be above zero and at most 60 s",
                )?;
                Invalid::unless(
                    (1..=16).contains(&sessions),
                    "the number of session messages must be from 1 to 16",
                )
            }
        }
    }
}
