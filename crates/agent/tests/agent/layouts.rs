//! On ordinary hosts, the settings of `docs/deploy.md` give a cluster whose DNS answers work.

use crate::debian::{require, run};
use crate::machine::{Agent, Machine};
use crate::namespaces::{Network, network};
use crate::wait::{poll, until};
use std::net::IpAddr;

/// The hosts that run an agent. Host N + 3 can be the router of host N.
const HOSTS: [u32; 3] = [1, 2, 3];

// The scripts run on each host, whose number is `$n`. Its `eth0` leads to the other hosts.
const PRIVATE: &str = "ip addr add 10.0.0.$n/24 dev eth0";
const PRIVATE_V6: &str = "ip addr add fd00::$n/64 dev eth0 nodad";
/// The same, beside a temporary address that outgoing connections prefer.
const TEMPORARY_V6: &str = "
    sysctl -qw net.ipv6.conf.eth0.use_tempaddr=2 net.ipv6.conf.eth0.accept_dad=0
    ip addr add fd00::$n/64 dev eth0 nodad mngtmpaddr
    timeout 60 sh -c 'until ip addr show temporary -tentative | grep -q fd00; do sleep 0.1; done'";
const NO_PRIVATE: &str = "ip addr flush dev eth0";
const GATEWAY: &str = "ip route add default via 10.0.0.254";
/// A second interface, which leads nowhere.
const ETH1: &str = "ip link add eth1 up type veth peer name void; ip link set void up";
const PUBLIC: &str = "ip addr add 203.0.113.$n/24 dev eth1; ip route add default via 203.0.113.254";
/// The public network beside a VPN, on which the hosts also reach each other.
const SHARED_PUBLIC: &str = "ip addr add 203.0.113.$n/24 dev eth0
                             ip route add default via 203.0.113.254";
/// Host 3 has a route for all private addresses on eth1, and the others reach its address there.
const MANAGEMENT_VPN: &str = "[ $n = 3 ] || exec ip route add 10.200.0.0/24 dev eth0
                              ip addr add 10.200.0.3/24 dev eth1
                              ip route add 10.0.0.0/8 via 10.200.0.254";
const VAGRANT: &str = "ip addr add 10.0.2.15/24 dev eth1; ip route add default via 10.0.2.2";
const DOCKER: &str = "ip link add docker0 up type bridge; ip addr add 172.17.0.1/16 dev docker0
                      ip link set eth1 master docker0";
/// Makes the host a container, whose ports `$router` publishes at 10.0.0.N.
const CONTAINER: &str = "
    ip link add eth1 up type veth peer name docker0 netns $router
    ip addr add 172.17.0.2/16 dev eth1; ip route add default via 172.17.0.1
    ip netns exec $router sh -ec \"
        ip addr add 10.0.0.$n/24 dev eth0
        ip addr add 172.17.0.1/16 dev docker0; ip link set docker0 up
        sysctl -qw net.ipv4.ip_forward=1
        iptables -w -t nat -A PREROUTING -i eth0 -d 10.0.0.$n -j DNAT --to 172.17.0.2
        iptables -w -t nat -A POSTROUTING -o eth0 -j MASQUERADE\"
    ip link set eth0 down";

const AT_PRIVATE: [&str; 3] = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
const AT_PUBLIC: [&str; 3] = ["203.0.113.1", "203.0.113.2", "203.0.113.3"];
const AT_PRIVATE_V6: [&str; 3] = ["fd00::1", "fd00::2", "fd00::3"];

/// A state of the hosts' networks.
struct Step {
    scripts: &'static [&'static str],
    /// The first address that each agent has to advertise.
    addresses: [&'static str; 3],
    /// Whether the hosts reach their seeds, so that the cluster has to work.
    is_connected: bool,
    /// Whether all agents are killed before the scripts, and started again after them.
    is_restart: bool,
}

const fn up(scripts: &'static [&'static str], addresses: [&'static str; 3]) -> Step {
    Step { scripts, addresses, is_connected: true, is_restart: false }
}

const fn down(scripts: &'static [&'static str], addresses: [&'static str; 3]) -> Step {
    Step { scripts, addresses, is_connected: false, is_restart: false }
}

const fn restart(step: Step) -> Step {
    Step { is_restart: true, ..step }
}

struct Layout {
    name: &'static str,
    /// Adapts the manual's settings for a host.
    edit: fn(String, u32) -> String,
    /// The agents start after the scripts of the first step.
    steps: &'static [Step],
}

const LAYOUTS: [Layout; 16] = [
    Layout {
        name: "a late VPN, which then fails on all hosts",
        edit: unchanged,
        steps: &[
            down(&[ETH1, PUBLIC], AT_PUBLIC),
            up(&[PRIVATE], AT_PRIVATE),
            down(&[NO_PRIVATE], AT_PUBLIC),
            up(&[PRIVATE], AT_PRIVATE),
        ],
    },
    Layout {
        name: "an outage of a VPN with one seed, during which the public network works",
        edit: |settings, _| settings.replace(r#", "10.0.0.2:7946", "10.0.0.3:7946""#, ""),
        steps: &[
            up(&[SHARED_PUBLIC, PRIVATE], AT_PRIVATE),
            down(&["ip addr del 10.0.0.$n/24 dev eth0"], AT_PUBLIC),
            up(&[PRIVATE], AT_PRIVATE),
        ],
    },
    Layout {
        name: "two interfaces",
        edit: unchanged,
        steps: &[up(&[ETH1, PUBLIC, PRIVATE], AT_PRIVATE)],
    },
    Layout {
        name: "Vagrant",
        edit: unchanged,
        steps: &[up(&[ETH1, VAGRANT, PRIVATE], AT_PRIVATE)],
    },
    Layout {
        name: "Vagrant with `bruit join`, and a restart without seeds",
        edit: |settings, _| settings.replace("join =", "advertise = '10.0.0.0/24'\n# join ="),
        steps: &[up(&[ETH1, VAGRANT, PRIVATE], AT_PRIVATE), restart(up(&[], AT_PRIVATE))],
    },
    Layout {
        name: "Vagrant with `bruit join`, and a restart whose only seed is on loopback",
        edit: |settings, _| settings.replace("join =", "join = ['127.0.0.1']\n# join ="),
        steps: &[up(&[ETH1, VAGRANT, PRIVATE], AT_PRIVATE), restart(up(&[], AT_PRIVATE))],
    },
    Layout {
        name: "a restart while only the default route leads to the seeds",
        edit: unchanged,
        steps: &[
            up(&[ETH1, PUBLIC, PRIVATE], AT_PRIVATE),
            restart(down(&["ip route del 10.0.0.0/24"], AT_PRIVATE)),
            up(&["ip route add 10.0.0.0/24 dev eth0"], AT_PRIVATE),
        ],
    },
    Layout {
        name: "a link failure beside a management VPN",
        edit: unchanged,
        steps: &[
            up(&[ETH1, PRIVATE, GATEWAY, MANAGEMENT_VPN], AT_PRIVATE),
            down(&["[ $n != 3 ] || ip link set eth0 down"], ["10.0.0.1", "10.0.0.2", "10.200.0.3"]),
            up(&["[ $n = 3 ] || exit 0", "ip link set eth0 up", GATEWAY], AT_PRIVATE),
        ],
    },
    Layout {
        name: "an advertised network, whose only seed is a floating address",
        edit: |settings, _| {
            let others = settings.replace("join =", "# join =");
            format!("advertise = '10.0.0.0/24'\njoin = ['10.0.0.100']\n{others}")
        },
        steps: &[up(
            &[ETH1, PUBLIC, PRIVATE, "[ $n != 1 ] || ip addr add 10.0.0.100/32 dev eth0"],
            AT_PRIVATE,
        )],
    },
    Layout {
        name: "a Docker bridge",
        edit: unchanged,
        steps: &[up(&[ETH1, DOCKER, PRIVATE, GATEWAY], AT_PRIVATE)],
    },
    Layout {
        name: "a forwarded port",
        edit: |settings, n| format!("advertise = ['10.0.0.{n}:7946']\n{settings}"),
        steps: &[up(&[CONTAINER], AT_PRIVATE)],
    },
    Layout { name: "IPv6 only", edit: ipv6_seeds, steps: &[up(&[PRIVATE_V6], AT_PRIVATE_V6)] },
    Layout {
        name: "temporary IPv6 addresses",
        edit: ipv6_seeds,
        steps: &[up(&[TEMPORARY_V6], AT_PRIVATE_V6)],
    },
    Layout {
        name: "dual stack",
        edit: |settings, _| both_families(settings),
        steps: &[up(&[PRIVATE, PRIVATE_V6, GATEWAY], AT_PRIVATE)],
    },
    Layout {
        name: "dual stack, and one host without IPv6",
        edit: |settings, n| match n {
            3 => both_families(settings),
            _ => both_families(format!(
                "advertise = ['[fd00::{n}]:7946', '10.0.0.{n}:7946']\n{settings}"
            )),
        },
        steps: &[up(
            &[PRIVATE, "[ $n = 3 ] || ip addr add fd00::$n/64 dev eth0 nodad"],
            ["fd00::1", "fd00::2", "10.0.0.3"],
        )],
    },
    Layout {
        name: "a changed lease",
        edit: unchanged,
        steps: &[
            up(&[ETH1, DOCKER, PRIVATE, GATEWAY], AT_PRIVATE),
            down(&["[ $n = 3 ] || exit 0", NO_PRIVATE], ["10.0.0.1", "10.0.0.2", "172.17.0.1"]),
            up(
                &["[ $n = 3 ] || exit 0", "ip addr add 10.0.0.33/24 dev eth0", GATEWAY],
                ["10.0.0.1", "10.0.0.2", "10.0.0.33"],
            ),
        ],
    },
];

fn unchanged(settings: String, _: u32) -> String {
    settings
}

fn ipv6_seeds(settings: String, _: u32) -> String {
    let to_v6 = |all: String, n| all.replace(&format!("10.0.0.{n}"), &format!("[fd00::{n}]"));
    both_families(HOSTS.into_iter().fold(settings, to_v6))
}

fn both_families(settings: String) -> String {
    settings.replace("\"0.0.0.0:", "\"[::]:")
}

/// Returns the settings of the manual, without the optional lines for remote clients.
fn documented_settings() -> &'static str {
    let page = include_str!("../../../../docs/deploy.md");
    let (_, block) = page.split_once("```toml no_run\n").expect("a block of settings");
    block.split_once("\nhttp =").expect("the lines for clients").0
}

struct Site {
    network: Network,
    machine: Machine,
}

impl Site {
    fn script(&self, n: u32, script: &str) -> Result<String, String> {
        let mut command = self.network.command(n, "bash");
        command.env("n", n.to_string()).env("router", self.network.host(n + 3));
        run(command.args(["-ec", script]))
    }

    fn start(&self, n: u32, settings: &str) -> Agent {
        let settings = settings
            .replace("/etc/bruit/cluster.key", &self.machine.path("cluster.key"))
            .replace("/var/lib/bruit", &self.machine.path(&format!("data{n}")));
        let file = self.machine.write(&format!("n{n}.toml"), settings);
        let mut command = self.network.command(n, env!("CARGO_BIN_EXE_bruit"));
        command.args(["agent", "-c", &file, "--node", &format!("n{n}"), "--dns", "127.0.0.1:8600"]);
        Agent::spawn(command.env("XDG_RUNTIME_DIR", &self.machine.0))
    }

    fn until_success(&self, n: u32, line: &str) {
        let attempt = || self.machine.run(&format!("{line} --agent n{n}"));
        poll(line, attempt, |out| out.status.success());
    }

    /// Creates the cluster, and registers the metrics listener of each agent as a service.
    fn init(&self, has_seeds: bool) {
        self.until_success(1, "init");
        for n in HOSTS {
            if !has_seeds && n > 1 {
                self.until_success(n, "join 10.0.0.1");
                let joiner = self.machine.json(&["members", &format!("n{n}"), "--agent", "n1"]);
                assert_eq!(joiner["addresses"][0], format!("10.0.0.{n}:7946"));
            }
            self.until_success(n, &format!("service add web{n} --port 9946"));
        }
    }

    /// Waits until the host's own agent gives it an address at which the next host is ready.
    fn until_dns_works(&self, n: u32, addresses: [&str; 3]) {
        let other = n % 3 + 1;
        let is_v4_only = addresses[n as usize - 1].contains('.');
        let expected = match addresses[other as usize - 1] {
            v6 if v6.contains(':') && is_v4_only => AT_PRIVATE[other as usize - 1],
            address => address,
        };
        let ip: IpAddr = expected.parse().expect("an address");
        let kind = if ip.is_ipv4() { "A" } else { "AAAA" };
        let dig = format!("dig -r +short @127.0.0.1 -p 8600 web{other}.service.bruit {kind}");
        let is_expected =
            |found: &Result<String, _>| found.as_deref().map(str::trim) == Ok(expected);
        _ = poll(&dig, || self.script(n, &dig), is_expected);
        let address = std::net::SocketAddr::new(ip, 9946);
        let curl = format!("curl -fsSg -m 10 --noproxy '*' http://{address}/readyz");
        _ = poll(&curl, || self.script(n, &curl), Result::is_ok);
    }
}

fn check(index: usize, layout: &Layout) {
    let site = Site { network: network(&format!("l{index}"), 6, None), machine: Machine::new() };
    site.machine.key("cluster.key");
    let settings = |n| (layout.edit)(documented_settings().into(), n);
    let mut agents = Vec::new();
    let mut has_cluster = false;
    for n in 1..=6 {
        site.network.exec(n, "ip -4 addr flush dev eth0");
    }
    for step in layout.steps {
        if step.is_restart {
            // Only an agent that chooses its address stores it.
            let chooses = |&(n, _): &(u32, &str)| !settings(n).contains("\nadvertise =");
            for (n, ip) in HOSTS.into_iter().zip(step.addresses).filter(chooses) {
                let file = site.machine.path(&format!("data{n}/address"));
                until(&file, || std::fs::read_to_string(&file).is_ok_and(|it| it.trim() == ip));
            }
            agents.clear();
        }
        for n in HOSTS {
            site.script(n, &step.scripts.join("\n")).expect("the network is configured");
        }
        if agents.is_empty() {
            agents.extend(HOSTS.map(|n| site.start(n, &settings(n))));
        }
        if step.is_connected && !std::mem::replace(&mut has_cluster, true) {
            let is_remote = |line: &str| line.starts_with("join =") && !line.contains("127.0.0.1");
            site.init(settings(1).lines().any(is_remote));
        }
        for (n, ip) in HOSTS.into_iter().zip(step.addresses) {
            let expected = std::net::SocketAddr::new(ip.parse().expect("an address"), 7946);
            site.machine.until(&["info", "--agent", &format!("n{n}")], |info| {
                info["advertised"][0] == expected.to_string()
            });
        }
        if step.is_connected {
            site.machine.wait_for_members(&["n1", "n2", "n3"], 3);
            for n in HOSTS {
                site.until_dns_works(n, step.addresses);
            }
        }
    }
}

#[test]
#[ignore = "needs root, dig and curl"]
fn a_cluster_forms_and_dns_gives_working_addresses() {
    require(&[("bind9-dnsutils", "dig"), ("curl", "curl"), ("iptables", "iptables")]);
    crate::debian::require_root();
    std::thread::scope(|scope| {
        for (index, layout) in LAYOUTS.iter().enumerate() {
            let thread = std::thread::Builder::new().name(layout.name.into());
            thread.spawn_scoped(scope, move || check(index, layout)).expect("a thread");
        }
    });
}
