use bruit_proto::Duration;

/// The variant of SWIM that a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Dialect {
    /// bruit's own rules.
    #[default]
    Native,
    /// The rules of HashiCorp's memberlist, wherever they differ from bruit's.
    Memberlist,
}

/// The kind of network that default settings are tuned for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Profile {
    /// One data centre.
    #[default]
    Lan,
    /// Between data centres.
    Wan,
    /// One machine.
    Local,
}

/// The order in which members are probed. Each member has one turn per round-robin cycle (SWIM
/// section 4.3). A member whose ping timeout exceeds a period loses its turn if the probe of such a
/// member is still waiting for its ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Order {
    /// All nodes derive the same order from the wall clock and the ring of ids. Every member is
    /// probed once in every period, so a crashed member is probed within one period on average.
    #[default]
    Shared,
    /// Each node uses an independent order, as in the paper. In any period a fraction e^-1 of the
    /// members is not probed, and a crashed member is first probed after e/(e-1) periods on
    /// average. Does not depend on synchronised clocks.
    Own,
}

/// SWIM settings.
///
/// Unless another source is named, defaults and formulas are memberlist's (`DefaultLANConfig`,
/// `DefaultWANConfig`, `DefaultLocalConfig`).
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The protocol variant: bruit's or memberlist's.
    pub dialect: Dialect,
    /// The protocol period T' (SWIM section 3.1). One member is probed per period. Default: 1 s;
    /// 5 s on a WAN.
    pub probe_every: Duration,
    /// How long to wait for a direct ack before probing indirectly. Slow round trips lengthen it
    /// automatically.
    ///
    /// Default: 300 ms; 3 s on a WAN; 200 ms on one machine. The LAN default is below memberlist's
    /// 500 ms because waiting for a nack takes another 80 % of this timeout.
    pub probe_timeout: Duration,
    /// The number k of members that are asked to relay an indirect ping (SWIM section 3.1).
    /// Default: 3; 1 on one machine.
    pub helpers: u32,
    /// The probe order. Default: [`Order::Shared`]; memberlist uses [`Order::Own`].
    pub order: Order,
    /// Whether a ping to a suspect carries the suspicion (Lifeguard section IV-C, the buddy
    /// system). Default: `true`.
    pub buddy: bool,
    /// The gossip interval: the longest time that an update is delayed for batching after a
    /// previous gossip round. Default: 200 ms; 500 ms on a WAN; 100 ms on one machine.
    pub gossip_every: Duration,
    /// Whether updates are sent in dedicated gossip packets. Default: `true`.
    ///
    /// If `false`, they are only piggybacked on pings and acks, as in the paper (SWIM section 4.1)
    /// and in memberlist with a `GossipInterval` of zero. Dissemination then takes several periods
    /// but needs no extra packets.
    pub gossip: bool,
    /// The number of random peers that are sent an update immediately, in addition to the two
    /// neighbours on the ring of ids. Default: 2; [`targets`](bruit_data_structures::targets)
    /// explains why.
    pub relay: u32,
    /// The retransmit multiplier: a node sends an update in at most
    /// `retransmit * ceil(log10(n + 1))` packets. Default: 4; 2 on one machine.
    pub retransmit: u32,
    /// The minimum suspicion timeout, in tenths of a period, before it is multiplied by max(1,
    /// log10 n). It applies once a suspicion has k confirmations.
    ///
    /// Default: 8; memberlist uses 40. An update reaches 128 nodes in 0.4 s, so a refutation needs
    /// a second or two, not eight. During the final probe timeout the suspect is pinged directly
    /// (the last call).
    pub suspicion_tenths: u32,
    /// The factor by which an unconfirmed suspicion outlasts the minimum (Lifeguard section IV-B,
    /// beta). Default: 6.
    pub suspicion_max: u32,
    /// The exclusive upper bound of the local health score (Lifeguard section IV-A, S). Default: 8,
    /// for scores of 0 to 7 as in memberlist.
    pub health_limit: u8,
    /// How long dead and left members are retained. Must outlast every copy of a stale update.
    /// Default: 24 h, like Serf's `TombstoneTimeout`.
    pub tombstone: Duration,
    /// The interval at which the next dead member is pinged, so that partitions heal automatically.
    /// Default: 2 periods.
    pub reconnect_every: Duration,
    /// The interval at which a random seed is pinged, so that separate clusters with a common seed
    /// merge. Default: 60 s.
    pub seeds_every: Duration,
    /// The timeout of a graceful leave, after which it completes even without acknowledgements.
    /// Default: 3 s.
    pub leave_within: Duration,
    /// The maximum number of full syncs served at once, if the member list has 28 kB (1,000
    /// members) or more. A smaller list is served to proportionally more joiners. Further joiners
    /// are redirected.
    ///
    /// Default: 8, because eight copies of 28 kB take less than a probe period at 2 Mbit/s.
    pub admit: u32,
}

impl Config {
    /// Returns the default settings for a kind of network.
    pub fn of(profile: Profile) -> Config {
        let lan = Config {
            dialect: Dialect::Native,
            probe_every: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(300),
            helpers: 3,
            order: Order::Shared,
            buddy: true,
            gossip_every: Duration::from_millis(200),
            gossip: true,
            relay: 2,
            retransmit: 4,
            suspicion_tenths: 8,
            suspicion_max: 6,
            health_limit: 8,
            tombstone: Duration::from_secs(24 * 3600),
            reconnect_every: Duration::from_secs(2),
            seeds_every: Duration::from_secs(60),
            leave_within: Duration::from_secs(3),
            admit: 8,
        };
        match profile {
            Profile::Lan => lan,
            Profile::Wan => Config {
                probe_every: Duration::from_secs(5),
                probe_timeout: Duration::from_secs(3),
                gossip_every: Duration::from_millis(500),
                reconnect_every: Duration::from_secs(10),
                leave_within: Duration::from_secs(6),
                ..lan
            },
            Profile::Local => Config {
                probe_timeout: Duration::from_millis(200),
                helpers: 1,
                gossip_every: Duration::from_millis(100),
                retransmit: 2,
                leave_within: Duration::from_secs(1),
                ..lan
            },
        }
    }

    /// Returns the default settings under memberlist's rules: a suspicion multiplier of 4 (6 on a
    /// WAN, 3 on one machine) and an independent probe order on each node.
    pub fn memberlist(profile: Profile) -> Config {
        let suspicion_tenths = match profile {
            Profile::Lan => 40,
            Profile::Wan => 60,
            Profile::Local => 30,
        };
        let native = Config::of(profile);
        let probe_timeout =
            if profile == Profile::Lan { Duration::from_millis(500) } else { native.probe_timeout };
        Config {
            dialect: Dialect::Memberlist,
            order: Order::Own,
            suspicion_tenths,
            probe_timeout,
            ..native
        }
    }
}
