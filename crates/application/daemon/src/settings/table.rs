//! The table of all settings. The flags, environment variables, file keys, `--help` and
//! docs/reference/settings.md are derived from it.

use super::read;
use super::setting::Setting;
use super::setting::Shape::{List, Table, Tables, Text, Word};
use super::value::{choice, first_text, parse_duration};
use crate::features::FEATURES;
use bruit::{Encrypt, Membership, Profile, Transport};
use std::sync::LazyLock;

/// All settings, in display order. As in a TOML file, the top-level keys come before the tables.
pub(crate) static SETTINGS: LazyLock<Vec<Setting>> = LazyLock::new(|| {
    let mut all: Vec<Setting> = COMMON
        .iter()
        .chain(FEATURES.iter().flat_map(|feature| feature.settings()))
        .copied()
        .collect();
    all.sort_by_key(|setting| {
        matches!(setting.shape, Table | Tables(_)) || setting.name.contains('.')
    });
    all
});

const TRANSPORTS: [(&str, Transport); 2] = [("udp", Transport::Udp), ("tcp", Transport::Tcp)];

/// The settings of the agent as a whole.
///
/// The defaults of `node` and `bind` are not listed, because they depend on the other agents on
/// the machine. The key file is read after all layers have been merged.
const COMMON: &[Setting] = &[
    Setting::new("node", Text, |s, v| read::name(v).map(|x| s.node = Some(x)))
        .flag("--node", "NAME")
        .takes("1 to 128 bytes")
        .help("Node name, which must be unique in the cluster. Defaults to the host name"),
    Setting::new("bind", Text, |s, v| read::bind(v).map(|x| s.bind = Some(x)))
        .flag("--bind", "HOST:PORT")
        .takes("`host:port`, or an IP address without a port")
        .help(
            "Gossip address to listen on, for both UDP and TCP. Defaults to 127.0.0.1:7946, or the \
             next free port",
        ),
    Setting::new("advertise", List, |s, v| read::advertised(v).map(|x| s.advertise = x))
        .flag("--advertise", "ADDR:PORT")
        .takes("up to 8 entries, each `address:port` or a network")
        .help(
            "Address at which other nodes reach this one, if it differs from the bound address. A \
             network, such as 10.8.0.0/24, stands for this host's address in it",
        ),
    Setting::new("join", List, |s, v| read::seeds(v).map(|x| s.join = x))
        .flag("--join", "HOST:PORT")
        .takes("any number of `host:port`, `host`, or `_service._proto.name`")
        .help(
            "Seed to join through: a member's address, or a DNS SRV service name. The default port \
             is 7946. Retried until it is a live member; names are resolved again every minute, \
             and sooner while a seed is missing",
        ),
    Setting::new("transport", Word, |s, v| choice(v, &TRANSPORTS).map(|x| s.transport = x))
        .flag("--transport", "TRANSPORT")
        .default("udp")
        .takes("`udp`, `tcp`")
        .help(
            "How gossip packets travel from and to this node: udp, or tcp (on kept connections to \
             the gossip port, for networks that block UDP). Nodes need not agree",
        ),
    Setting::new("multicast", Text, |s, v| read::group(v).map(|x| s.multicast = Some(x)))
        .flag("--multicast", "GROUP[:PORT]")
        .takes("`group` or `group:port`")
        .help(
            "Also send events to this IP multicast group, which reaches all nodes on the bound \
             address's link with one datagram. The default port is 7947. Must be the same on all \
             nodes of a link",
        ),
    Setting::new("membership", Word, |s, v| choice(v, &MEMBERSHIPS).map(|x| s.membership = x))
        .flag("--membership", "MEMBERSHIP")
        .default("full")
        .takes("`full`, `both`, `partial`")
        .help(
            "Membership mode: full (track every member), partial (track only a few neighbours), or \
             both (while a cluster migrates between the two)",
        ),
    Setting::new("profile", Word, |s, v| choice(v, &PROFILES).map(|x| s.profile = x))
        .flag("--profile", "PROFILE")
        .default("lan")
        .takes("`lan`, `wan`, `local`")
        .help("Timing profile for the network: lan, wan, or local (all nodes on one machine)"),
    Setting::new("label", Text, |s, v| {
        s.label = first_text(v).into();
        Ok(())
    })
    .flag("--label", "LABEL")
    .default("")
    .takes("any string")
    .help("Cluster label. Nodes with a different label are ignored"),
    Setting::new("key_file", Text, |_, v| read::path(v, "a key file").map(drop))
        .flag("--key-file", "FILE")
        .takes("a path")
        .reloads(|s, new| s.keys = new.keys.clone())
        .compares(|s, new| s.key_ids() == new.key_ids())
        .help(
            "Encryption key file. The first key encrypts; any key can decrypt. Create one with \
             `bruit keys generate`",
        ),
    Setting::new("encrypt", Word, |s, v| choice(v, &ENCRYPT_MODES).map(|x| s.encrypt = Some(x)))
        .flag("--encrypt", "ENCRYPT")
        .takes("`require`, `permissive`, `off`")
        .reloads(|s, new| s.encrypt = new.encrypt)
        .help(
            "Encryption mode: require (the default if a key is set), permissive (also accept \
             plaintext, while a cluster migrates), or off. Binding a non-loopback address without \
             a key requires off",
        ),
    Setting::new("data_dir", Text, |s, v| {
        let path = read::path(v, "a directory")?;
        s.data_dir = (!first_text(v).eq_ignore_ascii_case("none")).then_some(path);
        Ok(())
    })
    .flag("--data-dir", "DIR")
    .takes("a path, or `none`")
    .help(
        "Data directory for state that survives a restart: incarnation, known members, delivered \
         events, history, changed tags, services, rotated keys and the key-value store. With none, \
         nothing is persisted. That is the default on loopback and with partial membership; any \
         other agent needs this setting",
    ),
    Setting::new("http", Text, |s, v| read::host_port(v).map(|x| s.http = Some(x)))
        .flag("--http", "HOST:PORT")
        .takes("`host:port`")
        .serves_api()
        .help("Also serve the HTTP API on this TCP address. Beyond loopback, this needs http_auth"),
    Setting::new("metrics", Text, |s, v| read::host_port(v).map(|x| s.metrics = Some(x)))
        .flag("--metrics", "HOST:PORT")
        .takes("`host:port`")
        .listens()
        .help(
            "Serve only /metrics, /livez and /readyz on this TCP address, for Prometheus and for \
             probes",
        ),
    Setting::new("log", Word, |s, v| read::log(v).map(|x| s.log = x))
        .flag("--log", "LEVEL")
        .default("info")
        .takes(
            "`error`, `warn`, `info`, `debug`, `trace`, `off`; or per module, such as \
             `info,bruit::agent=debug`",
        )
        .reloads(|s, new| s.log = new.log.clone())
        .help("Log level: error, warn, info, debug, trace or off"),
    Setting::new("log_format", Word, |s, v| {
        choice(v, &[("text", false), ("json", true)]).map(|x| s.log_json = x)
    })
    .flag("--log-format", "FORMAT")
    .default("text")
    .takes("`text`, `json`")
    .help("Log format: text or json"),
    Setting::new("leave_within", Text, |s, v| parse_duration(v).map(|x| s.leave_within = x))
        .flag("--leave-within", "TIME")
        .default("10s")
        .takes("a duration")
        .reloads(|s, new| s.leave_within = new.leave_within)
        .help(
            "Timeout for a graceful leave. Up to four fifths of it may be spent on handing over \
             key-value data",
        ),
];

/// The values of `membership`.
pub(crate) const MEMBERSHIPS: [(&str, Membership); 3] =
    [("full", Membership::Full), ("both", Membership::Both), ("partial", Membership::Partial)];
/// The values of `profile`.
pub(crate) const PROFILES: [(&str, Profile); 3] =
    [("lan", Profile::Lan), ("wan", Profile::Wan), ("local", Profile::Local)];
/// The values of `encrypt`.
pub(crate) const ENCRYPT_MODES: [(&str, Encrypt); 3] =
    [("off", Encrypt::Off), ("permissive", Encrypt::Permissive), ("require", Encrypt::Require)];

/// Returns the keyword for `value` in a table of keywords.
pub(crate) fn word<T: PartialEq>(words: &[(&'static str, T)], value: &T) -> &'static str {
    words.iter().find(|x| x.1 == *value).map_or("", |x| x.0)
}
