//! The consistent hashing schemes, each implemented from its paper, with their analytical bounds.
//! All schemes except bruit's ring hash with [`mix`], so that only the scheme differs.

use super::BATCHES;
use bruit_proto::{PeerId, mix};
use bruit_ring::{Ring, SLOTS, slot};

/// The number of points per node in libmemcached.
const KETAMA_POINTS: u64 = 160;
/// The size of Maglev's lookup table: the smaller of the two primes in section 5.3 of the paper.
const MAGLEV_TABLE_SIZE: u64 = 65_537;

/// The bound on the mean number of keys that move in bruit's ring when a node joins or leaves, as a
/// multiple of that node's fair share. It applies to rings of up to 100 nodes.
///
/// When a node joins 100 others, each must give up 1.6 slots. By weight alone a node would have 164
/// ± 13 slots, so three in ten are at their load limit. Those lose or regain one more slot, so 20 %
/// more keys move than necessary; the bound allows 25 %. Smaller rings have fewer nodes at the
/// limit. Larger rings have more, and no bound is guaranteed for them.
pub(crate) const MAX_MOVED: f64 = 1.25;

/// A method of assigning keys to nodes.
pub(super) trait Scheme {
    /// The name shown in the table.
    const NAME: &'static str;

    /// Creates the scheme for `nodes` and a total of `keys` keys.
    fn of(nodes: &[PeerId], keys: u32) -> Self;

    /// Assigns `key` to a node and returns that node.
    fn owner(&mut self, key: u64) -> PeerId;

    /// Returns the bounds for `nodes` nodes, where a node's fair share is `share` of all keys and
    /// `tracked` of the tracked keys.
    fn bounds(nodes: f64, share: f64, tracked: f64) -> Bounds;
}

/// The bounds of a scheme, as multiples of the ideal values.
pub(super) struct Bounds {
    /// The maximum number of keys on the most loaded node.
    pub(super) max_load: f64,
    /// The range of the mean number of keys moved by a join, or `None` if no bound is known.
    pub(super) moved_on_join: Option<[f64; 2]>,
    /// The range of the mean number of keys moved by a leave, or `None` if no bound is known.
    pub(super) moved_on_leave: Option<[f64; 2]>,
}

/// Returns an upper bound on the ratio of maximum to mean load, if each of `nodes` nodes gets
/// `pieces` random pieces on average.
///
/// A Poisson or gamma variable with mean c exceeds c + sqrt(2ct) + t with probability below e^-t
/// (Chernoff bound, since the logarithm of E e^(x(X-c)) is at most cx^2 / 2(1-x)). t is chosen so
/// that the probability for any node is 1 in 16,000.
fn max_load(nodes: f64, pieces: f64) -> f64 {
    let t = libm::log(16_000.0 * nodes);
    1.0 + (2.0 * t / pieces).sqrt() + t / pieces
}

/// Returns the range of four standard errors around `expected`, for a mean made up of `pieces`
/// random pieces.
fn range_around(expected: f64, pieces: f64) -> Option<[f64; 2]> {
    let error = 4.0 / pieces.sqrt();
    Some([expected * (1.0 - error), expected * (1.0 + error)])
}

/// Ketama, the most common form of consistent hashing: each node has many points on a circle, and a
/// key belongs to the next point (Karger et al. 1997).
pub(super) struct Circle {
    /// The points and their owners, sorted by position.
    points: Vec<(u64, PeerId)>,
}

impl Circle {
    /// Creates a circle with `points` points per node.
    pub(super) fn with(points: u64, nodes: &[PeerId]) -> Circle {
        let of = |node: &PeerId| {
            (0..points).map(|i| (mix(node.0 ^ mix(i + 1)), *node)).collect::<Vec<_>>()
        };
        let mut points: Vec<(u64, PeerId)> = nodes.iter().flat_map(of).collect();
        points.sort_unstable();
        Circle { points }
    }

    /// Returns the owners of all points in circle order, starting at the position of `key`.
    fn from(&self, key: u64) -> impl Iterator<Item = PeerId> {
        let at = mix(key);
        let (before, after) =
            self.points.split_at(self.points.partition_point(|point| point.0 < at));
        after.iter().chain(before).map(|point| point.1)
    }

    /// Returns each point's owner and the length of the arc from the previous point, as a fraction
    /// of the circle.
    pub(super) fn arcs(&self) -> impl Iterator<Item = (PeerId, f64)> {
        let before = self.points.iter().cycle().skip(self.points.len() - 1);
        let arc = |(point, before): (&(u64, PeerId), &(u64, PeerId))| {
            (point.1, point.0.wrapping_sub(before.0) as f64 / libm::exp2(64.0))
        };
        self.points.iter().zip(before).map(arc)
    }
}

impl Scheme for Circle {
    const NAME: &'static str = "ketama";

    fn of(nodes: &[PeerId], _: u32) -> Circle {
        Circle::with(KETAMA_POINTS, nodes)
    }

    fn owner(&mut self, key: u64) -> PeerId {
        self.from(key).next().expect("at least one node")
    }

    /// The sum of a node's arcs is approximately gamma distributed. Only the share of the joining
    /// or leaving node moves.
    fn bounds(nodes: f64, share: f64, tracked: f64) -> Bounds {
        let points = KETAMA_POINTS as f64;
        let moved = range_around(1.0, 1.0 / (1.0 / (points * f64::from(BATCHES)) + 1.0 / tracked));
        Bounds {
            max_load: max_load(nodes, points) * max_load(nodes, share),
            moved_on_join: moved,
            moved_on_leave: moved,
        }
    }
}

/// Consistent hashing with bounded loads (Mirrokni, Thorup, Zadimoghaddam 2018): keys are placed in
/// sequence and skip full nodes. The paper uses one point per node. With ketama's many points, as
/// in HAProxy, far fewer keys move.
pub(super) struct Bounded {
    circle: Circle,
    /// The remaining capacity of each node in keys, indexed by node id.
    capacity: Vec<u32>,
}

impl Scheme for Bounded {
    const NAME: &'static str = "bounded loads";

    /// The total capacity is 5 % above the number of keys, as in bruit's ring. The first nodes get
    /// the remainder (section 1.2).
    fn of(nodes: &[PeerId], keys: u32) -> Bounded {
        let all = (u64::from(keys) * 21).div_ceil(20) as usize;
        let n = nodes.len();
        let mut ids: Vec<usize> = nodes.iter().map(|node| node.0 as usize).collect();
        ids.sort_unstable();
        let mut capacity = vec![0; ids[n - 1] + 1];
        for (i, id) in ids.into_iter().enumerate() {
            capacity[id] = (all / n + usize::from(i < all % n)) as u32;
        }
        Bounded { circle: Circle::of(nodes, keys), capacity }
    }

    fn owner(&mut self, key: u64) -> PeerId {
        let owner = self
            .circle
            .from(key)
            .find(|node| self.capacity[node.0 as usize] > 0)
            .expect("capacity covers all keys");
        self.capacity[owner.0 as usize] -= 1;
        owner
    }

    /// The maximum load is 5 % above the fair share, plus one key per batch for rounding. The keys
    /// moved are O(1/epsilon^2) times the ideal (theorem 3), which gives no numeric bound.
    fn bounds(_: f64, share: f64, _: f64) -> Bounds {
        Bounds {
            max_load: 1.05 + f64::from(BATCHES) / share,
            moved_on_join: None,
            moved_on_leave: None,
        }
    }
}

/// Jump consistent hash (Lamping, Veach 2014): nodes are numbered, and as nodes are added a key
/// occasionally jumps to the newest.
pub(super) struct Jump(Vec<PeerId>);

impl Scheme for Jump {
    const NAME: &'static str = "jump hash";

    fn of(nodes: &[PeerId], _: u32) -> Jump {
        Jump(nodes.to_vec())
    }

    fn owner(&mut self, key: u64) -> PeerId {
        let mut state = mix(key);
        let mut number = 0;
        let mut next = 0;
        while next < self.0.len() {
            number = next;
            state = state.wrapping_mul(2_862_933_555_777_941_757).wrapping_add(1);
            next = ((number + 1) as f64 * ((1_u64 << 31) as f64 / ((state >> 33) + 1) as f64))
                as usize;
        }
        self.0[number]
    }

    /// Only the last node can be removed. If another node leaves, the last takes its number, so the
    /// keys of both move, except the last node's keys that are reassigned to that number.
    fn bounds(nodes: f64, share: f64, tracked: f64) -> Bounds {
        let moved_on_leave = range_around(2.0 - 1.0 / (nodes - 1.0), tracked);
        Bounds {
            max_load: max_load(nodes, share),
            moved_on_join: range_around(1.0, tracked),
            moved_on_leave,
        }
    }
}

/// Maglev (Eisenbud et al. 2016, section 3.4): nodes take turns to claim the next free table entry
/// in their own preference order.
pub(super) struct Maglev(Vec<PeerId>);

impl Scheme for Maglev {
    const NAME: &'static str = "Maglev";

    fn of(nodes: &[PeerId], _: u32) -> Maglev {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        let mut table = vec![PeerId::NONE; MAGLEV_TABLE_SIZE as usize];
        let mut next: Vec<u64> = nodes.iter().map(|node| mix(node.0) % MAGLEV_TABLE_SIZE).collect();
        let skip: Vec<u64> =
            nodes.iter().map(|node| mix(!node.0) % (MAGLEV_TABLE_SIZE - 1) + 1).collect();
        for turn in (0..nodes.len()).cycle().take(table.len()) {
            while table[next[turn] as usize] != PeerId::NONE {
                next[turn] = (next[turn] + skip[turn]) % MAGLEV_TABLE_SIZE;
            }
            table[next[turn] as usize] = nodes[turn];
        }
        Maglev(table)
    }

    fn owner(&mut self, key: u64) -> PeerId {
        self.0[(mix(key) % MAGLEV_TABLE_SIZE) as usize]
    }

    /// The entry counts of any two nodes differ by at most one (section 3.4).
    ///
    /// For the keys moved, the paper has only a curve without numbers (section 5.3), so the bound
    /// is derived here. A node with M/n entries leaves. A node that claims one of them is one turn
    /// behind from then on. In each turn it loses an entry with probability n/uM, where u is the
    /// free fraction of the table, and the node that takes that entry falls behind instead. At most
    /// (1-u)M/n nodes are behind, and u falls by n/M per turn. So (M/n)(ln M - 1) entries move in
    /// addition to those of the leaving node, for a total of at most ln M times the ideal.
    fn bounds(nodes: f64, share: f64, _: f64) -> Bounds {
        let table = MAGLEV_TABLE_SIZE as f64;
        let moved = Some([0.0, libm::log(table)]);
        Bounds {
            max_load: libm::ceil(table / nodes) * nodes / table * max_load(nodes, share),
            moved_on_join: moved,
            moved_on_leave: moved,
        }
    }
}

/// Rendezvous hashing, or highest random weight (Thaler, Ravishankar 1998): the node with the
/// highest hash of node and key wins.
pub(super) struct Rendezvous(Vec<PeerId>);

impl Scheme for Rendezvous {
    const NAME: &'static str = "rendezvous";

    fn of(nodes: &[PeerId], _: u32) -> Rendezvous {
        Rendezvous(nodes.to_vec())
    }

    fn owner(&mut self, key: u64) -> PeerId {
        let key = mix(key);
        self.0.iter().copied().max_by_key(|node| mix(node.0 ^ key)).expect("at least one node")
    }

    /// Every node is equally likely to have the highest hash.
    fn bounds(nodes: f64, share: f64, tracked: f64) -> Bounds {
        Bounds {
            max_load: max_load(nodes, share),
            moved_on_join: range_around(1.0, tracked),
            moved_on_leave: range_around(1.0, tracked),
        }
    }
}

impl Scheme for Ring {
    const NAME: &'static str = "bruit";

    fn of(nodes: &[PeerId], _: u32) -> Ring {
        Ring::new(nodes.iter().map(|node| (*node, ""))).expect("fewer nodes than slots")
    }

    fn owner(&mut self, key: u64) -> PeerId {
        Ring::owner(self, slot(key.to_le_bytes())).expect("at least one node")
    }

    /// No node has more slots than 5 % above the average, rounded up.
    fn bounds(nodes: f64, share: f64, _: f64) -> Bounds {
        let slots = f64::from(SLOTS);
        let moved = (nodes <= 100.0).then_some([0.0, MAX_MOVED]);
        Bounds {
            max_load: libm::ceil(slots * 1.05 / nodes) * nodes / slots * max_load(nodes, share),
            moved_on_join: moved,
            moved_on_leave: moved,
        }
    }
}
