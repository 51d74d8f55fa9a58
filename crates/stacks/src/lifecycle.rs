//! The lifecycle of a node: the one place that decides whether it has found its cluster, is cut off
//! from it, or is leaving it.
//!
//! ```text
//!               confirmed by a member, or the first      hands its data over, records
//!               of a new cluster, or resumes             the leave and announces it
//!   Searching --------------------------------> Member ----> HandingOver ----> Leaving ----> Left
//!       |     <--------------------------------  |  ^  <----
//!       |       was alone, and joins a cluster   |  |
//!       |                declares a member dead  |  |   the handover failed
//!       |                     without a witness  v  | a member agrees, or none is missing
//!       +-------------------------------------> CutOff
//!         reaches none of its stored members
//! ```
//!
//! Features read the [`Status`], and add only the evidence about their own data. The drivers only
//! look the seeds up and stop the process.
//!
//! | module | purpose |
//! |---|---|
//! | `link` | the states behind `Searching`, `Member` and `CutOff`, and their transitions |
//! | `decision`, `inputs` | what a node waits for, and the evidence for that |
//! | `identity`, `init`, `founding` | which cluster a node belongs to, and how an operator creates one |
//! | `row` | what a restart needs to know |
//! | `missing` | passing the missing members on to joiners, which may witness their absence |
//! | `listening` | how long a node waits to be called |
//! | `probes`, `message` | asking other nodes where they stand, and answering them |
//! | `seeds` | which seeds have been reached |
//! | `departure` | the steps of a graceful leave |
//! | `feature`, `commands` | the connection to the other protocols, and what a driver calls |
//! | `readiness` | whether the node serves all its features |

mod commands;
mod decision;
mod departure;
mod feature;
mod founding;
mod identity;
mod init;
mod inputs;
mod invariants;
mod link;
mod listening;
mod message;
mod missing;
mod obstacle;
mod probes;
mod readiness;
mod row;
mod seeds;
mod status;

pub use departure::{DEFAULT_HANDOVER_TIMEOUT, Departure};
pub use identity::{Bootstrap, ForeignCluster};
pub use init::{InitRefusal, Vote};
pub use message::{Answer, ClusterStatus, Message};
pub use obstacle::Obstacle;
pub use readiness::Unready;
pub use seeds::{Seed, SeedAddress};
pub use status::{Phase, Status, Wait};

pub(crate) use feature::LifecycleFeature;
pub(crate) use missing::Offer;

use bruit_proto::{
    Context, Duration, Origin, Path, PeerId, Peers, PersistError, Protocol, Receipt, Restored,
    StreamEvent, StreamId, Time,
};
use bruit_swim::{LifecycleProbe, Persistence, Swim};
use identity::Identity;
use init::Init;
use link::Link;
use listening::Listening;
use missing::MissingLists;
use probes::Probes;
use row::Row;
use seeds::Seeds;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;

/// How long a node waits to be called before it concludes that no cluster knows it: four calls, of
/// about three members each. A new node waits for two probe periods if that is longer, up to ten
/// seconds.
pub const LISTEN_TIME: Duration = Duration::from_secs(2);
/// The interval at which a seed that is not a live member is called.
const CALL_INTERVAL: Duration = Duration::from_millis(500);
/// A disk that takes longer than this, or fails, delays neither the start of a node nor its leave.
const STORE_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between lookups of the seeds while one is missing, in a cluster of up to
/// [`LOOKUP_GROUP`] nodes.
const MIN_LOOKUP_INTERVAL: Duration = Duration::from_secs(2);
/// The interval between lookups of the seeds while all are live members.
const MAX_LOOKUP_INTERVAL: Duration = Duration::from_secs(60);
/// A larger cluster looks its seeds up less often, so that all its nodes together send eight
/// lookups a second.
const LOOKUP_GROUP: u32 = 16;

/// What a node knows about its cluster before it starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Config {
    /// Whether the node has seeds, whose addresses [`report_seeds`](crate::Stack::report_seeds)
    /// provides.
    pub has_seeds: bool,
    /// Whether other nodes may know this node's address as that of a seed. It then listens for them
    /// for [`LISTEN_TIME`] before it starts a cluster. Nobody knows a port that the operating
    /// system has just chosen.
    pub may_be_seed: bool,
    /// The number of nodes, including this one, that must have met before they form a new cluster.
    /// With exactly 1, a seed whose name has no address need not answer. Manual bootstrap ignores it.
    pub bootstrap_expect: u32,
    /// Who creates a cluster.
    pub bootstrap: Bootstrap,
    /// Whether to record in the history that the node has joined, once it has a peer.
    pub records_join: bool,
}

/// A callback that receives the status whenever it changes. It is called during the node's turn.
pub type Listener = Box<dyn FnMut(Status) + Send>;

/// A callback that receives the outcome of [`init`](crate::Stack::init).
pub type InitListener = Box<dyn FnOnce(Result<(), InitRefusal>) + Send>;

/// Work that the lifecycle leaves to the stack, because it involves the membership protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Request {
    /// Send a probe, in a datagram or on a stream that the lifecycle has opened.
    Probe { to: PeerId, probe: LifecycleProbe, stream: Option<StreamId> },
    /// Compare the member list with that of this node or contact.
    Reconcile(PeerId),
    /// This node belongs to a cluster that is about to merge with the local one.
    Merging(PeerId),
    /// Write the members to disk now.
    StoreMembers,
    /// Send an answer that no probe has just asked for, with the offer of the missing members.
    Tell { to: PeerId, answer: Answer },
    /// Answer a probe, with that offer, and close its stream.
    Reply { path: Path, answer: Answer },
    /// Send only the offer.
    OfferMissing(PeerId),
    /// Request the missing members on a stream that the lifecycle has opened.
    FetchMissing(StreamId),
    /// Report that the missing members with this digest have not answered.
    ConfirmMissing { to: PeerId, digest: u32 },
    /// Tell a node outside this node's cluster which one that is.
    Introduce { path: Path, is_reply: bool },
}

/// The lifecycle state machine. Its callbacks only collect input, which it handles at the end of
/// the turn together with the member list.
#[derive(Debug)]
pub struct Lifecycle {
    config: Config,
    link: Link,
    has_met_peer: bool,
    /// Present if the node has never found its cluster. The members on its disk are then only nodes
    /// that it met while searching, and it must not resume with them.
    marker: Row,
    identity: Identity,
    /// The id of the cluster, with manual bootstrap.
    stored_cluster: Row,
    foreign: Option<ForeignCluster>,
    /// Whether a peer has an empty database, which the store takes once the node is a member.
    is_offered_database: bool,
    init: Init,
    /// Whether this process has created its cluster for the operator.
    has_founded: bool,
    /// Whether this node has told its peers that it stops.
    pub(crate) is_stopping: bool,
    listening: Listening,
    missing: MissingLists,
    seeds: Seeds,
    probes: Probes,
    /// The status at the end of the last turn.
    status: Status,
}

type Cx<'a, 'b> = &'a mut Context<'b, Lifecycle>;

impl Lifecycle {
    /// Creates the state machine from what earlier processes stored, before `swim` has started.
    pub(crate) fn new(swim: &Swim, restored: &Restored) -> Lifecycle {
        let marker = Row::restore(restored, b"searching");
        let stored_cluster = Row::restore(restored, b"cluster");
        let id = stored_cluster.get().and_then(|id| id.try_into().ok()).map(u64::from_be_bytes);
        let mut identity = Identity::default();
        identity.set(id.map(|id| (id, &[][..])));
        let is_returning =
            swim.persistence().is_some_and(Persistence::has_members) && marker.get().is_none();
        Lifecycle {
            config: Config::default(),
            link: if is_returning { Link::returning(BTreeSet::new()) } else { Link::default() },
            has_met_peer: false,
            marker,
            identity,
            stored_cluster,
            foreign: None,
            is_offered_database: false,
            init: Init::default(),
            has_founded: false,
            is_stopping: false,
            listening: Listening::new(swim.config().probe_every),
            missing: MissingLists::default(),
            seeds: Seeds::default(),
            probes: Probes::default(),
            status: Status::default(),
        }
    }

    /// Returns the members that this node has lost contact with, and waits for while it is [cut
    /// off](Phase::CutOff).
    pub fn lost_members(&self) -> impl Iterator<Item = PeerId> {
        self.link.lost()
    }

    /// Returns the addresses of all seeds, including this node's own and those of requested joins.
    pub fn seed_addresses(&self) -> impl Iterator<Item = SocketAddr> {
        self.seeds.addresses()
    }

    /// Returns the addresses of the seeds that are not live members.
    pub fn missing_seeds(&self) -> impl Iterator<Item = SocketAddr> {
        self.seeds.missing().map(|seed| seed.address)
    }

    /// Returns whether the node was configured with seeds.
    pub fn has_seeds(&self) -> bool {
        self.config.has_seeds
    }

    /// Returns whether the seeds may lead to another node.
    pub fn has_other_seeds(&self) -> bool {
        self.seeds.may_lead_elsewhere()
    }

    /// Returns whether every seed has been resolved, and is this node or a live member.
    pub(crate) fn has_reached_seeds(&self) -> bool {
        !self.seeds.awaits_lookup() && !self.seeds.has_missing()
    }

    /// Returns whether the node is searching, or has no peer yet and was told to join a cluster.
    pub(crate) fn is_joining(&self, swim: &Swim) -> bool {
        self.is_searching()
            || (matches!(self.link, Link::Founder { is_overridden: false, .. })
                && swim.is_joining())
    }

    /// Returns whether the name of a seed does not exist.
    pub fn has_unknown_seed(&self) -> bool {
        self.seeds.is_resolved() && self.seeds.has_vacant_name()
    }

    pub(crate) fn is_searching(&self) -> bool {
        self.link.phase() == Phase::Searching
    }

    pub(crate) fn has_lost(&self, peer: PeerId) -> bool {
        self.link.has_lost(peer)
    }

    fn lookup_interval(&self, swim: &Swim) -> Duration {
        if self.link.phase() == Phase::Member && (self.seeds.are_all_found() || swim.is_partial()) {
            return MAX_LOOKUP_INTERVAL;
        }
        (MIN_LOOKUP_INTERVAL * (swim.cluster_size() / LOOKUP_GROUP).max(1)).min(MAX_LOOKUP_INTERVAL)
    }

    /// Handles the input of a turn, and does what is due. Returns the next deadline.
    fn advance(&mut self, cx: Cx<'_, '_>, swim: &Swim, has_overlay: bool) -> Option<Time> {
        if swim.is_leaving() {
            self.probes.discard_input(cx);
            return None;
        }
        self.store_cluster(cx);
        self.handle_answers(cx, swim);
        let decision = self.decide(cx, swim, has_overlay);
        self.answer_probes(cx, swim);
        let probe =
            if has_overlay || swim.is_partial() { None } else { self.send_probes(cx, swim) };
        let founding = earliest(self.identity.deadline(), self.init.deadline());
        earliest(earliest(decision, probe), earliest(self.advance_missing(cx, swim), founding))
    }
}

impl Protocol for Lifecycle {
    type Message = Message;
    type Timer = Infallible;
    type Event = Request;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.start_link(cx);
        self.init.on_start(cx.now);
        // The join through the seeds goes first.
        self.probes.next_call = cx.now + CALL_INTERVAL;
    }

    fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, _: Message) {
        unreachable!("the stack handles the messages, together with membership");
    }

    fn on_timer(&mut self, _: &mut Context<'_, Self>, timer: Infallible) {
        match timer {}
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        if event != StreamEvent::Opened {
            self.missing.on_closed(stream, cx.now);
        }
    }

    fn on_stored(
        &mut self,
        _: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.marker.on_stored(receipt, outcome.is_ok());
        self.stored_cluster.on_stored(receipt, outcome.is_ok());
    }

    fn on_foreign_input(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        cx.notify(Request::Introduce { path: from.path, is_reply: false });
    }

    fn on_stray_packet(&mut self, cx: &mut Context<'_, Self>) {
        if !self.link.knows_cluster() {
            self.listening.on_stray_packet(cx.now);
        }
    }

    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.missing.on_pause(lost, cx.now);
        // A node that was paused has not listened.
        if self.is_searching() {
            self.listening.await_one_call(cx.now);
        }
    }
}

fn earliest(a: Option<Time>, b: Option<Time>) -> Option<Time> {
    a.into_iter().chain(b).min()
}
