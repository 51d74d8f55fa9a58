//! The catalog of protocols, settings and metrics of `bruit lab run`, with their help text.

/// A protocol that can be selected on the command line.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// The name on the command line.
    pub name: &'static str,
    /// An alternative name.
    pub alias: Option<&'static str>,
    /// The one-line description.
    pub about: &'static str,
    /// The subject name and the implied settings that this entry expands to.
    pub expands_to: (&'static str, &'static str),
    /// The settings that the protocol accepts.
    pub settings: &'static [Setting],
}

/// A setting of a protocol.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The name of the setting.
    pub key: &'static str,
    /// The placeholder for its value in help text.
    pub values: &'static str,
    /// The description, including the default.
    pub about: &'static str,
}

const fn setting(key: &'static str, values: &'static str, about: &'static str) -> Setting {
    Setting { key, values, about }
}

/// The name and description of each metric of a run, in output order.
pub const FIGURES: [(&str, &str); 10] = [
    ("missed", "share of live nodes that never received the item (residue in JSON)"),
    ("copies", "copies of the item sent, per node (traffic in JSON)"),
    ("messages", "messages of any kind received, per node"),
    ("bytes", "size of all messages sent, per node"),
    ("wasted", "messages sent to nodes that had crashed or left, per node"),
    ("t50, t99", "time until 50% and 99% of the live nodes had the item"),
    ("last", "time of the last arrival of the item"),
    (
        "error",
        "for averaging: root mean square error of the final estimates, relative to the average",
    ),
    ("cycles", "length of the run"),
    ("hash", "with --latency: checksum of the run, identical on every machine"),
];

const STOP: Setting = setting(
    "stop",
    "STOP",
    "When a node stops spreading. counter: after k unnecessary contacts; coin: with probability \
     1/k after each; linked: when all its peers have the item. Default: counter",
);
const K: Setting = setting(
    "k",
    "K",
    "Unnecessary contacts after which a node stops (on average, with a coin). Default: 3",
);
const MISS: Setting = setting(
    "miss",
    "PROBABILITY",
    "Target probability of missing a node. Replaces all other rules: the counter is derived from \
     it, the node count and the loss",
);
const RUMOR_EVERY: Setting =
    setting("rumor-every", "CYCLES", "Cycles between two contacts of a node. Default: 1");
const SYNC_EVERY: Setting = setting(
    "sync-every",
    "CYCLES",
    "Add anti-entropy as a backup, with this many cycles between two exchanges of a node. \
     Default: none",
);
const REDISTRIBUTE: Setting = setting(
    "redistribute",
    "true|false",
    "With sync-every: whether an item found by anti-entropy becomes a rumor again. Default: true",
);
const FEEDBACK: Setting = setting(
    "feedback",
    "true|false",
    "Whether a contact counts as unnecessary only if the peer had the item. Default: true",
);
const RESET: Setting = setting(
    "reset",
    "true|false",
    "Whether a useful contact resets the counter to zero. Default: true",
);
const CONTACTS: Setting =
    setting("contacts", "CONTACTS", "Fan-out: peers that a node contacts per cycle. Default: 1");
const CONNECTIONS: Setting = setting(
    "connections",
    "CONNECTIONS",
    "Maximum contacts that a node accepts per cycle. Default: unlimited",
);
const HUNT: Setting =
    setting("hunt", "HUNT", "Further peers that a node tries after a rejected contact. Default: 0");
const MINIMIZE: Setting = setting(
    "minimize",
    "true|false",
    "Whether nodes compare ids and counters before they send the item. Default: false",
);
const BURST: Setting = setting("burst", "N", "Copies that a node sends per cycle. Default: 8");

const ACCURACY: Setting = setting(
    "accuracy",
    "SHARE",
    "Tolerance of an estimate, relative to the average of all live nodes. The run ends when all \
     are within it. Default: 1%",
);

/// Returns the entry of a protocol whose subject has the same name.
const fn entry(name: &'static str, about: &'static str, settings: &'static [Setting]) -> Entry {
    Entry { name, alias: None, about, expands_to: (name, ""), settings }
}

/// Returns the entry of rumor mongering with the setting `exchange`.
const fn fixed_exchange(name: &'static str, exchange: &'static str, about: &'static str) -> Entry {
    let settings = &[
        STOP,
        K,
        FEEDBACK,
        RESET,
        CONTACTS,
        CONNECTIONS,
        HUNT,
        MINIMIZE,
        RUMOR_EVERY,
        SYNC_EVERY,
        REDISTRIBUTE,
    ];
    Entry { name, alias: None, about, expands_to: ("rumor", exchange), settings }
}

/// All protocols that can be run.
pub const CATALOG: [Entry; 15] = [
    fixed_exchange(
        "push",
        "exchange=push",
        "Rumor mongering by push: nodes that have the item send it to random peers until they \
         lose interest",
    ),
    fixed_exchange(
        "pull",
        "exchange=pull",
        "Rumor mongering by pull: nodes poll random peers for the item, even if nothing is new",
    ),
    fixed_exchange(
        "push-pull",
        "exchange=push-pull",
        "Rumor mongering by push-pull: each contact transfers the item in either direction",
    ),
    Entry {
        name: "gossip",
        alias: Some("rumor"),
        about: "Gossip (rumor mongering): nodes pass the item to random peers in every cycle, \
                and stop after a few contacts with peers that already had it",
        expands_to: ("rumor", ""),
        settings: &[
            setting(
                "exchange",
                "EXCHANGE",
                "push, pull, push-pull or push-then-pull. Default: push",
            ),
            setting("copies", "COPIES", "With push-then-pull: peers that a node pushes to at once"),
            setting("hops", "HOPS", "With push-then-pull: hops after which nodes switch to pull"),
            STOP,
            K,
            FEEDBACK,
            RESET,
            CONTACTS,
            CONNECTIONS,
            HUNT,
            MINIMIZE,
            MISS,
            RUMOR_EVERY,
            SYNC_EVERY,
            REDISTRIBUTE,
        ],
    },
    Entry {
        name: "anti-entropy",
        alias: Some("antientropy"),
        about: "Anti-entropy: each cycle, a node reconciles all its data with a random peer. \
                Reaches every node and never stops",
        expands_to: ("antientropy", ""),
        settings: &[
            setting("exchange", "EXCHANGE", "push, pull or push-pull. Default: push-pull"),
            setting(
                "compare",
                "METHOD",
                "How two nodes find their differences: full (list all items), recent (list \
                 recent items, checksum the rest), peel-back (list from newest to oldest until \
                 the checksums match), merkle (descend a tree of checksums where they differ) or \
                 sketch (decode them from a compact summary). Default: merkle",
            ),
            setting(
                "within",
                "CYCLES",
                "With recent: how long an item counts as recent. Default: 60",
            ),
            setting(
                "items",
                "N",
                "Old items that all nodes already share, among which they must find the new one. \
                 Default: 0",
            ),
        ],
    },
    Entry {
        name: "direct-mail",
        alias: Some("mail"),
        about: "Direct mail: the origin sends the item to each node in its peer table, one by one",
        expands_to: ("mail", ""),
        settings: &[
            setting(
                "known",
                "SHARE",
                "Percentage of the nodes that are in the origin's peer table. Default: all",
            ),
            BURST,
            SYNC_EVERY,
        ],
    },
    entry(
        "tree",
        "Tree multicast: nodes forward the item down a spanning tree rooted at the origin",
        &[
            setting("fan-out", "N", "Children per node. Default: 8"),
            BURST,
            setting(
                "repair",
                "ack|nak|none",
                "How lost copies are resent. ack: a parent resends until its child acknowledges; \
                 nak: the origin announces its latest sequence number, and a child that lacks an \
                 item requests it. Default: none",
            ),
            setting("every", "CYCLES", "With ack: cycles between two acknowledgements. Default: 4"),
            setting(
                "session",
                "CYCLES",
                "With nak: cycles until the first session message, which reveals the loss of the \
                 last item. Default: 8",
            ),
            setting(
                "sessions",
                "N",
                "With nak: further session messages, at doubling intervals. Default: 5",
            ),
        ],
    ),
    entry(
        "flood",
        "Flooding over partial views: each node has 35 Cyclon neighbours and forwards the item \
         once to some of them",
        &[setting("fan-out", "N", "Neighbours that a node forwards the item to. Default: 4")],
    ),
    entry(
        "aggregate",
        "Tree aggregation: every second, sums travel up a tree, and the root sends the average down",
        &[ACCURACY, setting("fan-out", "N", "Children that each node queries. Default: 8")],
    ),
    entry(
        "push-sum",
        "Gossip averaging by Push-Sum: in every cycle, a node sends half of its sum and weight \
         to a random peer, and their ratio approaches the average. They start as its value and 1",
        &[ACCURACY],
    ),
    entry(
        "push-pull-averaging",
        "Gossip averaging by push-pull: two nodes exchange their estimates and both adopt the mean",
        &[ACCURACY],
    ),
    entry(
        "flow-updating",
        "Gossip averaging by Flow Updating: neighbours exchange cumulative flows, so message loss \
         causes no lasting error",
        &[ACCURACY],
    ),
    entry(
        "membership",
        "Full-stack nodes: one changes its tags, and SWIM disseminates the update. At most 2,000 \
         nodes, times in seconds",
        &[setting(
            "gossip",
            "true|false",
            "Whether updates are sent in dedicated packets, or only piggybacked on pings and \
             acks. Default: true",
        )],
    ),
    entry(
        "events",
        "Full-stack nodes: one sends an event. At most 2,000 nodes, times in seconds",
        &[setting(
            "spread",
            "WAY",
            "Dissemination protocol: backlog, rumor, mail, tree, or plumtree (uses partial \
             membership). Default: backlog",
        )],
    ),
    entry(
        "endpoint-state",
        "Full-stack nodes: one sets a value of its endpoint state. At most 2,000 nodes, times in \
         seconds",
        &[
            setting(
                "spread",
                "true|false",
                "Whether a change is pushed immediately, or only spread by the periodic exchange. \
                 Default: true",
            ),
            setting("live", "1|2|3", "Live peers that a node contacts per round. Default: 1"),
        ],
    ),
];

/// Expands a catalog name to its subject name and implied settings. Any other name is returned
/// unchanged.
pub(super) fn resolve(name: &str) -> (&str, &'static str) {
    CATALOG.iter().find(|entry| entry.name == name).map_or((name, ""), |entry| entry.expands_to)
}

/// Returns the catalog name for a subject with the given settings, and the key of the setting that
/// this name implies.
pub(super) fn catalog_name<'n>(
    name: &'n str,
    setting: impl Fn(&str) -> Option<&'n str>,
) -> (&'n str, Option<&'static str>) {
    let matching = |entry: &Entry| {
        let (subject, implied) = entry.expands_to;
        let implied = implied.split_once('=');
        (subject == name && implied.is_none_or(|(key, value)| setting(key) == Some(value)))
            .then_some((entry.name, implied.map(|x| x.0)))
    };
    CATALOG.iter().find_map(matching).unwrap_or((name, None))
}
