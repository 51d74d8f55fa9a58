//! The table of all settings. The flags, environment variables, file keys, `--help` and docs/settings.md are derived from it.

use super::setting::Setting;
use super::setting::Shape::{List, Number, Schemas, Table, Text, Word};
use super::value::{choice, first_text, number, parse_duration};
use super::{aggregate, events, kv, read, schema};
use bruit::ring::{OnCrash, RingStatus};
use bruit::{Detector, Encrypt, Membership, Profile};

/// All settings, in display order. The defaults of `node` and `bind` are not listed, because they depend on the other agents on
/// the machine. The key file is read after all layers have been merged.
#[rustfmt::skip]
pub(crate) const SETTINGS: &[Setting] = &[
    Setting::new("node", Text, |s, v| read::name(v).map(|x| s.node = Some(x)))
        .flag("--node", "NAME").takes("1 to 128 bytes")
        .help("Node name, which must be unique in the cluster. Defaults to the host name"),
    Setting::new("bind", Text, |s, v| read::bind(v).map(|x| s.bind = Some(x)))
        .flag("--bind", "HOST:PORT").takes("`host:port`, or an IP address without a port")
        .help("Gossip address to listen on, for both UDP and TCP. Defaults to 127.0.0.1:7946, or the next free port"),
    Setting::new("advertise", List, |s, v| read::advertised(v).map(|x| s.advertise = x))
        .flag("--advertise", "ADDR:PORT").takes("up to 8 `address:port` entries")
        .help("Address at which other nodes reach this one, if it differs from the bound address"),
    Setting::new("join", List, |s, v| read::seeds(v).map(|x| s.join = x))
        .flag("--join", "HOST:PORT|_SERVICE._PROTO.NAME").takes("any number of `host:port`, `host`, or `_service._proto.name`")
        .help("Seed to join through: a member's address, or a DNS SRV service name. The default port is 7946. Retried while \
               no other member is known; names are resolved again every minute"),
    Setting::new("multicast", Text, |s, v| read::group(v).map(|x| s.multicast = Some(x)))
        .flag("--multicast", "GROUP[:PORT]").takes("`group` or `group:port`")
        .help("Also send events to this IP multicast group, which reaches all nodes on the bound address's link with one \
               datagram. The default port is 7947. Must be the same on all nodes of a link"),
    Setting::new("membership", Word, |s, v| choice(v, &MEMBERSHIPS).map(|x| s.membership = x))
        .flag("--membership", "MEMBERSHIP").default("full").takes("`full`, `both`, `partial`")
        .help("Membership mode: full (track every member), partial (track only a few neighbours), or both (while a cluster \
               migrates between the two)"),
    Setting::new("profile", Word, |s, v| choice(v, &PROFILES).map(|x| s.profile = x))
        .flag("--profile", "PROFILE").default("lan").takes("`lan`, `wan`, `local`")
        .help("Timing profile for the network: lan, wan, or local (all nodes on one machine)"),
    Setting::new("label", Text, |s, v| { s.label = first_text(v).into(); Ok(()) })
        .flag("--label", "LABEL").default("").takes("any string")
        .help("Cluster label. Nodes with a different label are ignored"),
    Setting::new("key_file", Text, |_, v| read::path(v, "a key file").map(drop))
        .flag("--key-file", "FILE").takes("a path").reloads(|s, new| s.keys = new.keys.clone())
        .help("Encryption key file. The first key encrypts; any key can decrypt. Create one with `bruit keys generate`"),
    Setting::new("encrypt", Word, |s, v| choice(v, &ENCRYPT_MODES).map(|x| s.encrypt = Some(x)))
        .flag("--encrypt", "ENCRYPT").takes("`require`, `permissive`, `off`").reloads(|s, new| s.encrypt = new.encrypt)
        .help("Encryption mode: require (the default if a key is set), permissive (also accept plaintext, while a cluster \
               migrates), or off. Binding a non-loopback address without a key requires off"),
    Setting::new("data_dir", Text, |s, v| read::path(v, "a directory").map(|x| s.data_dir = Some(x)))
        .flag("--data-dir", "DIR").takes("a path")
        .help("Data directory for state that survives a restart: incarnation, known members, delivered events, history and \
               the key-value store. By default, nothing is persisted"),
    Setting::new("http", Text, |s, v| read::host_port(v).map(|x| s.http = Some(x)))
        .flag("--http", "HOST:PORT").takes("`host:port`")
        .help("Also serve the HTTP API on this TCP address. The API is read-only unless the address is loopback"),
    Setting::new("log", Word, |s, v| read::log(v).map(|x| s.log = x))
        .flag("--log", "LEVEL").default("info")
        .takes("`error`, `warn`, `info`, `debug`, `trace`, `off`; or per module, such as `info,bruit::agent=debug`")
        .reloads(|s, new| s.log = new.log.clone())
        .help("Log level: error, warn, info, debug, trace or off"),
    Setting::new("log_format", Word, |s, v| choice(v, &[("text", false), ("json", true)]).map(|x| s.log_json = x))
        .flag("--log-format", "FORMAT").default("text").takes("`text`, `json`")
        .help("Log format: text or json"),
    Setting::new("leave_within", Text, |s, v| parse_duration(v).map(|x| s.leave_within = x))
        .flag("--leave-within", "TIME").default("10s").takes("a duration").reloads(|s, new| s.leave_within = new.leave_within)
        .help("Timeout for a graceful leave. Up to four fifths of it may be spent on handing over key-value data"),
    Setting::new("ring", Word, |s, v| choice(v, &RING_MODES).map(|x| s.ring = x))
        .flag("--ring", "RING").default("off").takes("`off`, `joining`, `ready`")
        .help("Initial status in the consistent hash ring: off (not a member), ready (own slots once the cluster is \
               reached), or joining (own no slots until `bruit ring ready`)"),
    Setting::new("ring_crash", Word, |s, v| choice(v, &ON_CRASH).map(|x| s.ring_crash = x))
        .flag("--ring-crash", "WHAT").default("move").takes("`move`, `hold`")
        .help("Policy for the slots of an agent that crashes or stops: move (reassign them immediately), or hold (reserve \
               them until it returns or is drained). Must be the same on all agents"),
    Setting::new("forward", Text, |s, v| read::host_port(v).map(|x| s.forward = Some(x)))
        .flag("--forward", "HOST:PORT").takes("`host:port`")
        .help("Accept HTTP requests on this address, and proxy each to the upstream of the agent that owns its ring key"),
    Setting::new("upstream", Text, |s, v| read::host_port(v).map(|x| s.upstream = Some(x)))
        .flag("--upstream", "HOST:PORT").takes("`host:port`")
        .help("Address of the local program that serves the requests for this agent's ring keys"),
    Setting::new("forward_timeout", Text, |s, v| super::ring::timeout(v).map(|x| s.forward_timeout = x))
        .default("1m").takes("a duration above zero")
        .help("How long a forwarded request may make no progress, and a client may accept no data"),
    Setting::new("forward_stream_timeout", Text, |s, v| super::ring::timeout(v).map(|x| s.forward_stream_timeout = x))
        .default("1h").takes("a duration above zero")
        .help("How long a forwarded response body or WebSocket may be idle"),
    Setting::new("forward_connections", Number, |s, v| number(v, "a positive integer").map(|x: std::num::NonZeroU32| s.forward_connections = x.get() as usize))
        .default("2048").takes("1 or more")
        .help("Maximum concurrent connections to the forwarder, capped at a third of the open file limit. Others get 503"),
    Setting::new("upstream_keepalive", Text, |s, v| parse_duration(v).map(|x| s.upstream_keepalive = x))
        .default("1s").takes("a duration")
        .help("How long an idle connection to `upstream` is reused. Keep it below the program's own keep-alive timeout"),
    Setting::new("key_header", Text, |s, v| read::header(v).map(|x| s.key_header = Some(x)))
        .flag("--key-header", "NAME").default("ring-key").takes("a header name")
        .help("Request header that contains the ring key. Must be the same on all agents"),
    Setting::new("tags", Table, read::tags)
        .flag("--tag", "K=V").takes("`key = \"value\"`, up to 512 bytes in total").reloads(|s, new| s.tags = new.tags.clone())
        .help("Tag for this node. Tags are visible to all members and can select the recipients of an event"),
    Setting::new("events.spread", Word, |s, v| choice(v, &events::DISSEMINATIONS).map(|x| s.events.dissemination = x))
        .flag("--events-spread", "WAY").default("backlog").takes("`backlog`, `rumor`, `mail`, `tree`")
        .help("Dissemination protocol for events: backlog, rumor, mail or tree. Should be the same on all nodes"),
    Setting::new("events.rumor_every", Text, events::rumor_every)
        .takes("a duration above zero")
        .help("Interval between a node's rumor rounds, with `spread = \"rumor\"`. Defaults to 100ms, or 500ms with the `wan` \
               profile and 20ms with `local`"),
    Setting::new("state.detector", Word, |s, v| choice(v, &DETECTORS).map(|x| s.state.detector = x))
        .flag("--state-detector", "DETECTOR").default("swim").takes("`swim`, `phi`, `both`")
        .help("Failure detector for endpoint state: swim, phi, or both (SWIM decides, and phi is computed for comparison). \
               Must be the same on all nodes"),
    Setting::new("state.phi_threshold", Number, |s, v| number(v, "a number").and_then(|x| read::state(s, |state| state.threshold = x)))
        .default("8").takes("0.1 to 100")
        .help("Phi above which the phi detector marks a node unreachable. 8 corresponds to 18.4 mean heartbeat intervals \
               without a heartbeat"),
    Setting::new("state.round", Text, |s, v| parse_duration(v).and_then(|x| read::state(s, |state| state.every = x)))
        .default("1s").takes("a duration of at least 10ms")
        .help("Interval between endpoint state gossip rounds"),
    Setting::new("state.peers", Number, |s, v| number(v, "an integer").and_then(|x| read::state(s, |state| state.round.live = x)))
        .default("1").takes("1 to 3")
        .help("Number of live nodes contacted in each gossip round"),
    Setting::new("state.spread", Word, |s, v| choice(v, &[("push", true), ("none", false)]).map(|x| s.state.spread = x))
        .default("push").takes("`push`, `none`")
        .help("Whether a change is pushed to peers immediately (push), or spreads only through gossip rounds (none)"),
    Setting::new("state.schema", Schemas, schema::add)
        .takes("a table for each key, see below").reloads(|s, new| s.state.schemas = new.state.schemas.clone())
        .help("Schemas that restrict the values of endpoint state keys"),
    Setting::new("aggregate.keep", List, aggregate::keep)
        .takes("up to 32 gauge names").reloads(|s, new| s.aggregate.keep = new.aggregate.keep.clone())
        .help("Gauges that are aggregated across the cluster every second and exported in `/metrics`"),
    Setting::new("aggregate.schema", Schemas, aggregate::schema)
        .takes("a table for each gauge, see below").reloads(|s, new| s.aggregate.schemas = new.aggregate.schemas.clone())
        .help("Schemas that restrict the values of this node's gauges"),
    Setting::new("kv.max", Text, kv::max)
        .flag("--kv-max", "SIZE").default("256 MiB").takes("a size of at least 1 MiB")
        .help("Memory limit of the key-value store, such as 512MiB. Must be the same on all nodes"),
];

/// The values of `membership`.
pub(crate) const MEMBERSHIPS: [(&str, Membership); 3] =
    [("full", Membership::Full), ("both", Membership::Both), ("partial", Membership::Partial)];
/// The values of `profile`.
pub(crate) const PROFILES: [(&str, Profile); 3] = [("lan", Profile::Lan), ("wan", Profile::Wan), ("local", Profile::Local)];
/// The values of `encrypt`.
pub(crate) const ENCRYPT_MODES: [(&str, Encrypt); 3] =
    [("off", Encrypt::Off), ("permissive", Encrypt::Permissive), ("require", Encrypt::Require)];
/// The values of `state.detector`.
pub(crate) const DETECTORS: [(&str, Detector); 3] = [("swim", Detector::Swim), ("phi", Detector::Phi), ("both", Detector::Both)];
/// The values of `ring`.
const RING_MODES: [(&str, Option<RingStatus>); 3] =
    [("off", None), ("joining", Some(RingStatus::Joining)), ("ready", Some(RingStatus::Ready))];
const ON_CRASH: [(&str, OnCrash); 2] = [("move", OnCrash::Move), ("hold", OnCrash::Hold)];

/// Returns the keyword for `value` in one of the tables above.
pub(crate) fn word<T: PartialEq>(words: &[(&'static str, T)], value: &T) -> &'static str {
    words.iter().find(|x| x.1 == *value).map_or("", |x| x.0)
}
