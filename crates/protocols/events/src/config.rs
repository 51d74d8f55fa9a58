use crate::rate::MaxRate;
use crate::user_event::UserEvent;
use std::time::Duration;

/// Configuration of the [`Events`](crate::Events) protocol.
///
/// Settings may differ between nodes, but window sizes should match: a node that lacks an event
/// gives it up once any peer has evicted it.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum payload size that [`event`](crate::Events::event) accepts, in bytes. Defaults to
    /// 512, like Serf's `UserEventSizeLimit`, and must not exceed [`UserEvent::MAX_PAYLOAD`].
    /// Larger events from peers are still relayed and delivered.
    pub payload: usize,
    /// Maximum number of events stored for repair, apart from a backlog of as many again. Defaults
    /// to the upper limit, [`Config::MAX_WINDOW`] (4,096).
    ///
    /// An event that is evicted before it reaches a node is lost to that node, so the window limits
    /// the sustainable event rate. See [`Events::throttle_delay`](crate::Events::throttle_delay).
    /// For a larger window, set [`max_rate`](Config::max_rate).
    pub window: usize,
    /// Maximum total encoded size of the stored events, in bytes. Defaults to 1 MiB, or 4,096
    /// events of 256 bytes. Each event takes about 200 more bytes in memory.
    pub window_bytes: usize,
    /// The event rate for which the window is sized, in place of [`window`](Config::window).
    /// [`window_bytes`](Config::window_bytes) is raised if it is too small for that.
    pub max_rate: Option<MaxRate>,
    /// Whether a joining node delivers the events that were sent before it joined and that its
    /// peers still store.
    pub replay: bool,
    /// Time without new events after which a digest mismatch indicates a missing event. This is
    /// also the interval between checks of the ring neighbours.
    ///
    /// Defaults to 150 ms: on a LAN, an event reaches a thousand nodes in ten hops of a few
    /// milliseconds each. A lower value causes needless checks while events are in flight, and a
    /// higher one delays repair.
    pub quiet: Duration,
    /// Time for which a repair session may wait for its connection or make no progress.
    pub deadline: Duration,
    /// Minimum interval between outbound repair sessions.
    pub every: Duration,
    /// Maximum interval between outbound repair sessions. The interval doubles after each one that
    /// fails or transfers nothing.
    pub every_max: Duration,
}

/// The error returned when a [`Config`] value is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadConfig {
    /// `payload` is above [`UserEvent::MAX_PAYLOAD`].
    #[error(
        "invalid event payload limit of {0} bytes: must be at most {max}",
        max = UserEvent::MAX_PAYLOAD
    )]
    Payload(usize),
    /// `window` is zero or above [`Config::MAX_WINDOW`].
    #[error(
        "invalid event window of {0} events: must be between 1 and {max}",
        max = Config::MAX_WINDOW
    )]
    Window(usize),
    /// `window_bytes` is below [`UserEvent::MAX_SIZE`] or above [`Config::MAX_WINDOW_BYTES`].
    #[error(
        "invalid event window of {0} bytes: must be between {min} and {max}",
        min = UserEvent::MAX_SIZE,
        max = Config::MAX_WINDOW_BYTES
    )]
    WindowBytes(usize),
}

impl Config {
    /// Upper limit of [`window`](Config::window).
    pub const MAX_WINDOW: usize = 4_096;
    /// Upper limit of [`window_bytes`](Config::window_bytes): 4 MiB, or about 4,096 events of the
    /// maximum size.
    pub const MAX_WINDOW_BYTES: usize = 4 << 20;

    /// Validates the configuration.
    ///
    /// # Errors
    /// Returns a [`BadConfig`] for the first value that is out of range.
    pub fn check(&self) -> Result<(), BadConfig> {
        if self.payload > UserEvent::MAX_PAYLOAD {
            return Err(BadConfig::Payload(self.payload));
        }
        if !(1..=Config::MAX_WINDOW).contains(&self.window) {
            return Err(BadConfig::Window(self.window));
        }
        if !(UserEvent::MAX_SIZE..=Config::MAX_WINDOW_BYTES).contains(&self.window_bytes) {
            return Err(BadConfig::WindowBytes(self.window_bytes));
        }
        Ok(())
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            payload: 512,
            window: Config::MAX_WINDOW,
            window_bytes: 1 << 20,
            max_rate: None,
            replay: false,
            quiet: Duration::from_millis(150),
            deadline: Duration::from_secs(5),
            every: Duration::from_millis(250),
            every_max: Duration::from_secs(30),
        }
    }
}
