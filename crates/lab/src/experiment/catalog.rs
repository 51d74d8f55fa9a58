//! What can be run, in the words of the field: names, settings and figures, each with its explanation.

/// A protocol, as one asks for it.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// What one types.
    pub name: &'static str,
    /// Another name of it.
    pub alias: Option<&'static str>,
    /// What a run of it shows.
    pub about: &'static str,
    /// The name and the settings that it stands for.
    pub stands_for: (&'static str, &'static str),
    /// Its settings.
    pub settings: &'static [Setting],
}

/// A setting of a protocol.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// What one types.
    pub key: &'static str,
    /// What it takes.
    pub values: &'static str,
    /// What it does, and what holds unless it is given.
    pub about: &'static str,
}

const fn setting(key: &'static str, values: &'static str, about: &'static str) -> Setting {
    Setting { key, values, about }
}

/// What each figure of a run means, in the order in which they are printed.
pub const FIGURES: [(&str, &str); 9] = [
    ("residue", "the share of live nodes that never got the item"),
    ("traffic", "copies of the item that were sent, for each node"),
    ("messages", "all messages that were received, for each node"),
    ("wasted", "messages to nodes that had crashed or left, for each node"),
    ("t50, t99", "when half, and 99 %, of the live nodes had the item"),
    ("last", "when it arrived somewhere for the last time"),
    ("error", "of averages: how far the estimates are off in the end, as a share of the average; the root of the mean square"),
    ("cycles", "how long the run took"),
    ("hash", "with --latency: the same for the same run, on every machine"),
];

const STOP: Setting = setting(
    "stop",
    "STOP",
    "When a node loses interest. counter: after k contacts in vain; coin: with probability 1/k after each; linked: when all its \
     peers have the item. Unless given: counter",
);
const K: Setting = setting("k", "K", "The counter, or one over the coin's probability. Unless given: 3");
const MISS: Setting = setting(
    "miss",
    "PROBABILITY",
    "Instead of all other rules: how likely a node may be missed. The counter follows from it, the nodes and the loss",
);
const RUMOR_EVERY: Setting = setting("rumor-every", "CYCLES", "Cycles between two contacts of a node. Unless given: 1");
const SYNC_EVERY: Setting = setting(
    "sync-every",
    "CYCLES",
    "Run anti-entropy behind it, with so many cycles between two exchanges of a node. Unless given there is none",
);
const REDISTRIBUTE: Setting = setting(
    "redistribute",
    "true|false",
    "With sync-every: whether what anti-entropy finds becomes a rumor again. Unless given: true",
);
const FEEDBACK: Setting =
    setting("feedback", "true|false", "Whether a contact counts as vain only if the other node had the item. Unless given: true");
const RESET: Setting =
    setting("reset", "true|false", "Whether a useful contact sets the counter back to zero. Unless given: true");
const CONTACTS: Setting = setting("contacts", "CONTACTS", "The fan-out: peers that a node contacts in a cycle. Unless given: 1");
const CONNECTIONS: Setting =
    setting("connections", "CONNECTIONS", "Contacts that a node accepts in a cycle. Unless given there is no limit");
const HUNT: Setting = setting("hunt", "HUNT", "Other peers that a node tries after one that accepts no more. Unless given: 0");
const MINIMIZE: Setting =
    setting("minimize", "true|false", "Whether nodes compare names and counters before they send the item. Unless given: false");
const BURST: Setting = setting("burst", "N", "Copies that a node sends in a cycle. Unless given: 8");

const ACCURACY: &[Setting] = &[setting(
    "accuracy",
    "SHARE",
    "How near to the average of all live nodes an estimate must be to count. The run ends when all are. Unless given: 1%",
)];

const ONE_WAY: &[Setting] =
    &[STOP, K, FEEDBACK, RESET, CONTACTS, CONNECTIONS, HUNT, MINIMIZE, RUMOR_EVERY, SYNC_EVERY, REDISTRIBUTE];

/// All that can be run.
pub const CATALOG: [Entry; 15] = [
    Entry {
        name: "push",
        alias: None,
        about: "Rumor mongering by push: nodes that have the item tell random others, until they lose interest",
        stands_for: ("rumor", "exchange=push"),
        settings: ONE_WAY,
    },
    Entry {
        name: "pull",
        alias: None,
        about: "Rumor mongering by pull: nodes ask random others for the item",
        stands_for: ("rumor", "exchange=pull"),
        settings: ONE_WAY,
    },
    Entry {
        name: "push-pull",
        alias: None,
        about: "Rumor mongering by push-pull: in each contact both nodes tell what they have",
        stands_for: ("rumor", "exchange=push-pull"),
        settings: ONE_WAY,
    },
    Entry {
        name: "gossip",
        alias: Some("rumor"),
        about: "Rumor mongering with any rules",
        stands_for: ("rumor", ""),
        settings: &[
            setting("exchange", "EXCHANGE", "push, pull, push-pull or push-then-pull. Unless given: push"),
            setting("copies", "COPIES", "Of push-then-pull: peers that a node tells at once"),
            setting("hops", "HOPS", "Of push-then-pull: after so many hops nodes pull"),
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
        about: "Anti-entropy: in each cycle a node compares all its data with a random other's. It misses nobody and never ends",
        stands_for: ("antientropy", ""),
        settings: &[
            setting("exchange", "EXCHANGE", "push, pull or push-pull. Unless given: push-pull"),
            setting(
                "compare",
                "METHOD",
                "How two nodes find what differs: full (list all), recent (list what is recent, compare a checksum of the rest), \
                 peel-back (list from the newest until checksums agree), merkle or sketch. Unless given: merkle",
            ),
            setting("within", "CYCLES", "With recent: how long an item is recent. Unless given: 60"),
        ],
    },
    Entry {
        name: "direct-mail",
        alias: Some("mail"),
        about: "Direct mail: the sender sends the item to each node that it knows, one by one",
        stands_for: ("mail", ""),
        settings: &[
            setting("known", "SHARE", "The share of the nodes that the sender knows. Unless given: all"),
            BURST,
            SYNC_EVERY,
        ],
    },
    Entry {
        name: "tree",
        alias: None,
        about: "Tree multicast: nodes pass the item down a spanning tree whose root is the sender",
        stands_for: ("tree", ""),
        settings: &[
            setting("fan-out", "N", "Children of a node. Unless given: 8"),
            BURST,
            setting("repair", "ack|nak|none", "Who notices a lost copy: the parent, the child, or nobody. Unless given: none"),
            setting("every", "CYCLES", "With ack: cycles between two acknowledgements. Unless given: 4"),
            setting(
                "session",
                "CYCLES",
                "With nak: cycles until the first session message, which tells of a last loss. Unless given: 8",
            ),
            setting("sessions", "N", "With nak: how many more follow, each after twice the time. Unless given: 5"),
        ],
    },
    Entry {
        name: "flood",
        alias: None,
        about: "A flood over partial views: each node knows 35 others, by Cyclon, and passes the item on to some of them, once",
        stands_for: ("flood", ""),
        settings: &[setting("fan-out", "N", "Nodes to which a node passes it on. Unless given: 4")],
    },
    Entry {
        name: "aggregate",
        alias: None,
        about: "An average along a tree: one node asks all others each second, and tells them what they add up to",
        stands_for: ("aggregate", ""),
        settings: &[ACCURACY[0], setting("fan-out", "N", "Nodes that a node asks. Unless given: 8")],
    },
    Entry {
        name: "push-sum",
        alias: None,
        about: "Gossip averaging by Push-Sum: each node has a value, and sends half of its sum and weight to a random other",
        stands_for: ("push-sum", ""),
        settings: ACCURACY,
    },
    Entry {
        name: "push-pull-averaging",
        alias: None,
        about: "Gossip averaging by push-pull: two nodes exchange their estimates and go on with the mean of both",
        stands_for: ("push-pull-averaging", ""),
        settings: ACCURACY,
    },
    Entry {
        name: "flow-updating",
        alias: None,
        about: "Gossip averaging by Flow Updating: neighbours tell what has flowed between them in all, so loss does no lasting harm",
        stands_for: ("flow-updating", ""),
        settings: ACCURACY,
    },
    Entry {
        name: "membership",
        alias: None,
        about: "Complete nodes: one changes its tags, and SWIM spreads that. At most 2,000 nodes, times in seconds",
        stands_for: ("membership", ""),
        settings: &[setting(
            "gossip",
            "true|false",
            "Whether news travels in packets of its own, or on pings and acknowledgements alone. Unless given: true",
        )],
    },
    Entry {
        name: "events",
        alias: None,
        about: "Complete nodes: one sends an event. At most 2,000 nodes, times in seconds",
        stands_for: ("events", ""),
        settings: &[setting(
            "spread",
            "WAY",
            "How events travel: backlog, rumor, mail or tree; or plumtree, where nodes know their neighbours alone. Unless given: backlog",
        )],
    },
    Entry {
        name: "endpoint-state",
        alias: None,
        about: "Complete nodes: one sets a value of its endpoint state. At most 2,000 nodes, times in seconds",
        stands_for: ("endpoint-state", ""),
        settings: &[
            setting(
                "spread",
                "true|false",
                "Whether a change is sent at once, or found by the exchange alone. Unless given: true",
            ),
            setting("live", "1|2|3", "Live nodes that a node talks to in a round. Unless given: 1"),
        ],
    },
];

/// The name and the settings that a name of the catalog stands for; any other stands for itself.
pub(super) fn resolve(name: &str) -> (&str, &'static str) {
    CATALOG.iter().find(|entry| entry.name == name).map_or((name, ""), |entry| entry.stands_for)
}

/// The catalog's name for a name with its settings, and the setting that it says by itself.
pub(super) fn spell<'n>(name: &'n str, setting: impl Fn(&str) -> Option<&'n str>) -> (&'n str, Option<&'static str>) {
    let says = |entry: &Entry| {
        let (of, said) = entry.stands_for;
        let said = said.split_once('=');
        (of == name && said.is_none_or(|(key, value)| setting(key) == Some(value))).then_some((entry.name, said.map(|x| x.0)))
    };
    CATALOG.iter().find_map(says).unwrap_or((name, None))
}
