//! Every setting, a row each. Flags, variables, keys of the file, `--help` and the table of docs/settings.md follow from it.

use super::setting::Setting;
use super::setting::Shape::{List, Number, Schemas, Table, Text, Word};
use super::value::{choice, number, only, span};
use super::{aggregate, events, kv, read, schema};
use bruit::ring::{OnCrash, Standing};
use bruit::{Detector, Encrypt, Membership, Profile};

/// In the order in which they are shown. The defaults of `node` and `bind` depend on what else runs on the machine; the key file
/// is read when all layers are known.
#[rustfmt::skip]
pub(crate) const SETTINGS: &[Setting] = &[
    Setting::new("node", Text, |s, v| read::name(v).map(|x| s.node = Some(x)))
        .flag("--node", "NAME").takes("1 to 128 bytes")
        .help("The node's name, unique in its cluster. The machine's name unless given"),
    Setting::new("bind", Text, |s, v| read::bind(v).map(|x| s.bind = Some(x)))
        .flag("--bind", "HOST:PORT").takes("`host:port`, or an address alone")
        .help("Where to listen, UDP and TCP. 127.0.0.1:7946 unless given, or the next port that is free"),
    Setting::new("advertise", List, |s, v| read::advertised(v).map(|x| s.advertise = x))
        .flag("--advertise", "ADDR:PORT").takes("up to 8 of `address:port`")
        .help("The address by which others reach this node, if it is not the bound one"),
    Setting::new("join", List, |s, v| read::seeds(v).map(|x| s.join = x))
        .flag("--join", "HOST:PORT|_SERVICE._PROTO.NAME").takes("any number of `host:port`, `host`, or `_service._proto.name`")
        .help("Join through this member, or through the members of a service (DNS SRV). The port is 7946 unless given. Tried \
               again while nobody else is known; names are looked up again each minute"),
    Setting::new("multicast", Text, |s, v| read::group(v).map(|x| s.multicast = Some(x)))
        .flag("--multicast", "GROUP[:PORT]").takes("`group` or `group:port`")
        .help("Send events to this group of IP multicast, too: once for all nodes on the link of the bound address. The port \
               is 7947 unless given. The same on all nodes of a link"),
    Setting::new("membership", Word, |s, v| choice(v, &MEMBERSHIPS).map(|x| s.membership = x))
        .flag("--membership", "MEMBERSHIP").default("full").takes("`full`, `both`, `partial`")
        .help("Whom the node knows: full, everybody; partial, some neighbours; or both, while a cluster changes from the one \
               to the other"),
    Setting::new("profile", Word, |s, v| choice(v, &PROFILES).map(|x| s.profile = x))
        .flag("--profile", "PROFILE").default("lan").takes("`lan`, `wan`, `local`")
        .help("The network that the protocols' times are made for: lan, wan, or local for one machine"),
    Setting::new("label", Text, |s, v| { s.label = only(v).into(); Ok(()) })
        .flag("--label", "LABEL").default("").takes("any text")
        .help("The cluster's label. Nodes with another label are ignored"),
    Setting::new("key_file", Text, |_, v| read::path(v, "a key file").map(drop))
        .flag("--key-file", "FILE").takes("a path").reloads(|s, new| s.keys = new.keys.clone())
        .help("The file of the cluster's keys: the first seals, all open. `bruit keys generate` makes one"),
    Setting::new("encrypt", Word, |s, v| choice(v, &ENCRYPTS).map(|x| s.encrypt = Some(x)))
        .flag("--encrypt", "ENCRYPT").takes("`require`, `permissive`, `off`").reloads(|s, new| s.encrypt = new.encrypt)
        .help("Whether traffic is sealed: require (with a key this is the default), permissive (accept both, while a cluster \
               changes), or off. Without a key an agent binds more than loopback only if this says off"),
    Setting::new("data_dir", Text, |s, v| read::path(v, "a directory").map(|x| s.data_dir = Some(x)))
        .flag("--data-dir", "DIR").takes("a path")
        .help("The directory for what must survive a restart: incarnation, known members, delivered events, history, the \
               database. Nothing is kept unless given"),
    Setting::new("http", Text, |s, v| read::host_port(v).map(|x| s.http = Some(x)))
        .flag("--http", "HOST:PORT").takes("`host:port`")
        .help("Serve the HTTP API on this address, too: read-only unless it is loopback"),
    Setting::new("log", Word, |s, v| read::log(v).map(|x| s.log = x))
        .flag("--log", "LEVEL").default("info")
        .takes("`error`, `warn`, `info`, `debug`, `trace`, `off`; or by module, `info,bruit::agent=debug`")
        .reloads(|s, new| s.log = new.log.clone())
        .help("The log level: error, warn, info, debug, trace or off"),
    Setting::new("log_format", Word, |s, v| choice(v, &[("text", false), ("json", true)]).map(|x| s.log_json = x))
        .flag("--log-format", "FORMAT").default("text").takes("`text`, `json`")
        .help("The log format: text or json"),
    Setting::new("leave_within", Text, |s, v| span(v).map(|x| s.leave_within = x))
        .flag("--leave-within", "TIME").default("10s").takes("a time").reloads(|s, new| s.leave_within = new.leave_within)
        .help("The time limit of a graceful leave. Four fifths of it may be spent on handing key-value data over"),
    Setting::new("ring", Word, |s, v| choice(v, &BEGINS).map(|x| s.ring = x))
        .flag("--ring", "RING").default("off").takes("`off`, `joining`, `ready`")
        .help("Whether the agent shares the ring: off; ready, as soon as it has found the others; or joining, where it owns \
               nothing until `bruit ring ready`"),
    Setting::new("ring_crash", Word, |s, v| choice(v, &ON_CRASH).map(|x| s.ring_crash = x))
        .flag("--ring-crash", "WHAT").default("move").takes("`move`, `hold`")
        .help("What becomes of the slots of an agent that crashes or stops: move, to others at once; or hold, until it is \
               back or drained. The same on all agents"),
    Setting::new("forward", Text, |s, v| read::host_port(v).map(|x| s.forward = Some(x)))
        .flag("--forward", "HOST:PORT").takes("`host:port`")
        .help("Take HTTP requests on this address, and bring each to the program of the agent that owns its key in the ring"),
    Setting::new("upstream", Text, |s, v| read::host_port(v).map(|x| s.upstream = Some(x)))
        .flag("--upstream", "HOST:PORT").takes("`host:port`")
        .help("The program beside this agent, which gets the requests for the agent's own keys"),
    Setting::new("forward_timeout", Text, |s, v| super::ring::timeout(v).map(|x| s.forward_timeout = x))
        .default("1m").takes("a time above zero")
        .help("How long a forwarded request may make no progress, and a client may accept no data"),
    Setting::new("forward_stream_timeout", Text, |s, v| super::ring::timeout(v).map(|x| s.forward_stream_timeout = x))
        .default("1h").takes("a time above zero")
        .help("How long a forwarded response body or WebSocket may be idle"),
    Setting::new("forward_connections", Number, |s, v| number(v, "a whole number above zero").map(|x: std::num::NonZeroU32| s.forward_connections = x.get() as usize))
        .default("2048").takes("1 or more")
        .help("The connections that the forwarder serves at once, up to a third of the limit on open files. Others get 503"),
    Setting::new("upstream_keepalive", Text, |s, v| span(v).map(|x| s.upstream_keepalive = x))
        .default("1s").takes("a time")
        .help("How long an idle connection to `upstream` is reused. Keep it below the program's own keep-alive timeout"),
    Setting::new("key_header", Text, |s, v| read::header(v).map(|x| s.key_header = Some(x)))
        .flag("--key-header", "NAME").default("ring-key").takes("the name of a header")
        .help("The header that names a request's key. The same on all agents"),
    Setting::new("tags", Table, read::tags)
        .flag("--tag", "K=V").takes("`key = \"value\"`, together up to 512 bytes").reloads(|s, new| s.tags = new.tags.clone())
        .help("A tag that all members see, and by which events are addressed"),
    Setting::new("events.spread", Word, |s, v| choice(v, &events::DISSEMINATIONS).map(|x| s.events.way = x))
        .flag("--events-spread", "WAY").default("backlog").takes("`backlog`, `rumor`, `mail`, `tree`")
        .help("The protocol that spreads events: backlog, rumor, mail or tree. The same on all nodes"),
    Setting::new("events.rumor_every", Text, events::rumor_every)
        .takes("a time above zero")
        .help("With `spread = \"rumor\"`: the time between two contacts of a node. Unless given 100ms; 500ms with the profile \
               `wan`, 20ms with `local`"),
    Setting::new("state.detector", Word, |s, v| choice(v, &DETECTORS).map(|x| s.state.detector = x))
        .flag("--state-detector", "DETECTOR").default("swim").takes("`swim`, `phi`, `both`")
        .help("The failure detector of endpoint state: swim, phi, or both, where SWIM decides and phi is computed beside it. \
               The same on all nodes"),
    Setting::new("state.phi_threshold", Number, |s, v| number(v, "a number").and_then(|x| read::state(s, |state| state.threshold = x)))
        .default("8").takes("0.1 to 100")
        .help("With heartbeats: a node whose phi is above this is unreachable. 8 is a silence of 18.4 mean gaps"),
    Setting::new("state.round", Text, |s, v| span(v).and_then(|x| read::state(s, |state| state.every = x)))
        .default("1s").takes("a time from 10ms")
        .help("The time between two rounds of the exchange"),
    Setting::new("state.peers", Number, |s, v| number(v, "a whole number").and_then(|x| read::state(s, |state| state.round.live = x)))
        .default("1").takes("1 to 3")
        .help("Live nodes that a round talks to"),
    Setting::new("state.spread", Word, |s, v| choice(v, &[("push", true), ("none", false)]).map(|x| s.state.spread = x))
        .default("push").takes("`push`, `none`")
        .help("Whether a change is also sent at once, or found by the exchange alone"),
    Setting::new("state.schema", Schemas, schema::add)
        .takes("a table for each key, see below").reloads(|s, new| s.state.schemas = new.state.schemas.clone())
        .help("What a key of endpoint state may hold"),
    Setting::new("aggregate.keep", List, aggregate::keep)
        .takes("up to 32 names of numbers").reloads(|s, new| s.aggregate.keep = new.aggregate.keep.clone())
        .help("Numbers that are added up each second, and shown in `/metrics`"),
    Setting::new("aggregate.schema", Schemas, aggregate::schema)
        .takes("a table for each number, see below").reloads(|s, new| s.aggregate.schemas = new.aggregate.schemas.clone())
        .help("What a number of this node may be"),
    Setting::new("kv.max", Text, kv::max)
        .flag("--kv-max", "SIZE").default("256 MiB").takes("a size from 1 MiB")
        .help("The most memory that the database may take, as in 512MiB. The same on all nodes"),
];

/// The words for whom a node knows.
pub(crate) const MEMBERSHIPS: [(&str, Membership); 3] =
    [("full", Membership::Full), ("both", Membership::Both), ("partial", Membership::Partial)];
/// The words for a network's profile.
pub(crate) const PROFILES: [(&str, Profile); 3] = [("lan", Profile::Lan), ("wan", Profile::Wan), ("local", Profile::Local)];
/// The words for what is sealed.
pub(crate) const ENCRYPTS: [(&str, Encrypt); 3] =
    [("off", Encrypt::Off), ("permissive", Encrypt::Permissive), ("require", Encrypt::Require)];
/// The words for who says who is alive.
pub(crate) const DETECTORS: [(&str, Detector); 3] = [("swim", Detector::Swim), ("phi", Detector::Phi), ("both", Detector::Both)];
/// How an agent begins in the ring.
const BEGINS: [(&str, Option<Standing>); 3] =
    [("off", None), ("joining", Some(Standing::Joining)), ("ready", Some(Standing::Ready))];
const ON_CRASH: [(&str, OnCrash); 2] = [("move", OnCrash::Move), ("hold", OnCrash::Hold)];

/// The word that stands for a value.
pub(crate) fn word<T: PartialEq>(words: &[(&'static str, T)], value: &T) -> &'static str {
    words.iter().find(|x| x.1 == *value).map_or("", |x| x.0)
}
