//! One `bruit kv mirror` process, which runs in the network of its host.

use crate::client::OPERATION_TIMEOUT;
use crate::cluster::{metrics_address, mirror_cursor, mirror_log, office};
use crate::history;
use crate::history::mirrors::{Event, Reported};
use crate::node::Node;
use crate::sites::{Mirror, Site};
use crate::workload::Context;
use std::fs;
use std::process::Child;
use std::sync::OnceLock;

/// The mirror logs this at the end of a pass.
const END_OF_PASS: &str = "compared the sides";

pub(super) struct Service {
    mirror: Mirror,
    process: Option<Child>,
    /// The number of passes that earlier processes have logged.
    earlier_passes: usize,
    has_failed: bool,
}

impl Service {
    pub(super) fn new(mirror: Mirror) -> Service {
        Service { mirror, process: None, earlier_passes: 0, has_failed: false }
    }

    pub(super) fn start(&mut self, cx: &Context) {
        let Mirror { host, route } = self.mirror;
        // Each host prefers another agent, so that two mirrors can see different data.
        let mut urls = Vec::from_iter(Site::Office.among(cx.layout.nodes).iter().map(office::url));
        urls.rotate_left(cx.layout.mirror_hosts.iter().take_while(|other| *other != host).count());
        let direction = if route.source() == Site::Office { "from" } else { "to" };
        let mut args = Vec::from(["kv", "mirror", route.prefix()].map(String::from));
        args.push(format!("--{direction}={}", urls.join(",")));
        args.push(format!("--cursor={}", mirror_cursor(self.mirror).display()));
        args.extend(office::mirror_arguments());
        if has_metrics(cx) {
            args.push(format!("--metrics={}", metrics_address(self.mirror)));
        }
        self.earlier_passes = self.passes();
        let process = cx.client.spawn_in_network(host, &args, &mirror_log(self.mirror));
        self.process = Some(process.expect("the binary has already run"));
    }

    pub(super) fn kill(&mut self, cx: &Context) {
        self.has_failed(cx);
        if let Some(mut process) = self.process.take() {
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    pub(super) fn lose_cursor(&self) {
        let _ = fs::remove_file(mirror_cursor(self.mirror));
    }

    /// Whether a process has ever exited by itself. That is recorded once.
    pub(super) fn has_failed(&mut self, cx: &Context) -> bool {
        if let Some(status) = self.process.as_mut().and_then(|process| process.try_wait().ok()?) {
            self.process = None;
            self.has_failed = true;
            let event = Event::Exit(self.mirror, status.to_string());
            cx.history.record(cx.history.now(), history::Event::Mirrors(event));
        }
        self.has_failed
    }

    /// Whether the current process has completed a pass.
    pub(super) fn has_compared(&self) -> bool {
        self.passes() > self.earlier_passes
    }

    /// Reads the result of the last pass from the metrics.
    pub(super) fn report(&self, cx: &Context) -> Option<Reported> {
        let page = cx.client.scrape(metrics_address(self.mirror)).ok()?.text();
        let keys = |state: &str| {
            let name = format!("bruit_mirror_keys{{state=\"{state}\"}} ");
            page.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok())
        };
        Some(Reported { ahead: keys("ahead")?, extra: keys("extra")? })
    }

    fn passes(&self) -> usize {
        fs::read_to_string(mirror_log(self.mirror)).unwrap_or_default().matches(END_OF_PASS).count()
    }
}

/// Whether the binary knows `--metrics`. 0.8.0 does not, and can still be held to the other rules.
pub(super) fn has_metrics(cx: &Context) -> bool {
    static HAS_METRICS: OnceLock<bool> = OnceLock::new();
    *HAS_METRICS.get_or_init(|| {
        let help = cx.client.cli(Node(0), &["kv", "mirror", "--help"], OPERATION_TIMEOUT);
        help.is_none_or(|help| help.stdout.contains("--metrics"))
    })
}
