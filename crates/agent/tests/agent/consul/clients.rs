//! Real clients, with the configurations of `docs/consul.md`, follow a service through changes and
//! faults.

mod command;
mod grpc;
mod nomad;

use super::Api;
use crate::debian::{assert_may_install, require, run};
use crate::machine::{Agent, Machine, assert_exit};
use crate::pages::blocks;
use crate::wait::{Deadline, SetOnDrop, poll};
use crate::{conda, share};
use serde_json::{Value, json};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const MANUAL: &str = include_str!("../../../../../docs/consul.md");
const CONSUL_TEMPLATE: &str = "github.com/hashicorp/consul-template@v0.42.1";
const PY_CONSUL: &str = "py-consul==1.8.0";
/// The ports that the instances ever have. Nothing listens on them.
const PORTS: std::ops::RangeInclusive<u16> = 1001..=1005;

struct Programs {
    consul: PathBuf,
    traefik: PathBuf,
    prometheus: PathBuf,
    consul_template: PathBuf,
    python_path: PathBuf,
}

impl Programs {
    fn install() -> Programs {
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
        let consul_template = folder.join("consul-template");
        if !consul_template.exists() {
            assert_may_install("consul-template");
            run(Command::new(conda::program("go"))
                .args(["install", CONSUL_TEMPLATE])
                // The Go of conda-forge names a C compiler that exists only once it is activated.
                .env("CGO_ENABLED", "0")
                .env("GOBIN", folder))
            .unwrap();
        }
        let python_path = folder.join("py-consul");
        if !python_path.join("consul").exists() {
            assert_may_install("py-consul");
            require(&[("python3-pip", "pip3")]);
            run(Command::new("pip3")
                .args(["install", "--quiet", PY_CONSUL, "--target"])
                .arg(&python_path))
            .unwrap();
        }
        // Debian's Prometheus lacks the discovery through Consul.
        let prometheus = conda::install("prometheus", "prometheus");
        Programs {
            consul: conda::program("consul"),
            traefik: conda::program("traefik"),
            prometheus,
            consul_template,
            python_path,
        }
    }
}

/// Returns the instances' ports that a text mentions.
fn ports_in(text: &str) -> Vec<u16> {
    let mut ports: Vec<u16> =
        text.split(|c: char| !c.is_ascii_digit()).filter_map(|word| word.parse().ok()).collect();
    ports.retain(|port| PORTS.contains(port));
    ports.sort_unstable();
    ports
}

/// The lists that a client has had, in order.
type History = Vec<Vec<u16>>;

struct Clients<'a> {
    machine: &'a Machine,
    traefik: Api,
    prometheus: Api,
    /// The histories of those two, which have to be sampled. The others write a line for each list.
    sampled: Mutex<[History; 2]>,
    _processes: Vec<Agent>,
}

impl<'a> Clients<'a> {
    fn start(machine: &'a Machine, programs: &Programs, api: &Api) -> Clients<'a> {
        let file = |name: &str, info: &str| {
            machine.write(name, blocks(MANUAL, info)[0].1.replace("127.0.0.1:8500", &api.0))
        };
        let spawn = |name: &str, command: &mut Command| {
            let [output, errors] = ["out", "err"]
                .map(|kind| File::create(machine.path(&format!("{name}.{kind}"))).expect("a file"));
            command
                .current_dir(&machine.0)
                .env("CONSUL_HTTP_ADDR", &api.0)
                .stdin(Stdio::null())
                .stdout(output)
                .stderr(errors);
            Agent::of(command.spawn().expect(name))
        };
        let traefik = Api::new();
        let prometheus = Api::new();
        let additions = format!(
            "api: {{ insecure: true }}\nglobal: {{ checkNewVersion: false }}\nentryPoints: {{ \
             traefik: {{ address: '{}' }} }}\n",
            traefik.0
        );
        file("traefik.yml", "yaml traefik");
        let traefik_file = machine.write("traefik.yml", machine.read("traefik.yml") + &additions);
        let mut commands = [
            ("traefik", Command::new(&programs.traefik)),
            ("prometheus", Command::new(&programs.prometheus)),
            ("consul-template", Command::new(&programs.consul_template)),
            ("consul", Command::new(&programs.consul)),
            ("py-consul", Command::new("python3")),
        ];
        commands[0].1.arg(format!("--configFile={traefik_file}"));
        commands[1].1.args([
            "--config.file",
            &file("prometheus.yml", "yaml prometheus"),
            "--web.listen-address",
            &prometheus.0,
        ]);
        commands[2].1.args(["-config", &file("template.hcl", "hcl")]);
        commands[3].1.args([
            "watch",
            "-type=service",
            "-service=web",
            "-passingonly=true",
            r#"grep -o '"Port":[0-9]*' | xargs"#,
        ]);
        commands[4]
            .1
            .args(["-u", &file("follow.py", "python")])
            .env("PYTHONPATH", &programs.python_path);
        let processes = commands.iter_mut().map(|(name, command)| spawn(name, command)).collect();
        Clients { machine, traefik, prometheus, sampled: Mutex::default(), _processes: processes }
    }

    /// Records what Traefik and Prometheus have now, once they have had anything.
    fn sample(&self) {
        let read = |api: &Api, request, list: &str, field: &str| {
            let body = api.try_send(request).ok()?.json();
            let items = body.pointer(list).and_then(Value::as_array).into_iter().flatten();
            Some(ports_in(&json!(items.map(|item| &item[field]).collect::<Vec<_>>()).to_string()))
        };
        let lists = [
            read(
                &self.traefik,
                "GET /api/http/services/web@consulcatalog",
                "/loadBalancer/servers",
                "url",
            ),
            read(&self.prometheus, "GET /api/v1/targets", "/data/activeTargets", "scrapeUrl"),
        ];
        for (history, list) in self.sampled.lock().unwrap().iter_mut().zip(lists) {
            history.extend(
                list.filter(|list| history.last().map_or(!list.is_empty(), |last| last != list)),
            );
        }
    }

    fn histories(&self) -> Vec<(&'static str, History)> {
        let printed = |name| {
            (name, self.machine.read(&format!("{name}.out")).lines().map(ports_in).collect())
        };
        let sampled =
            ["traefik", "prometheus"].into_iter().zip(self.sampled.lock().unwrap().clone());
        sampled.chain(["consul-template", "consul", "py-consul"].map(printed)).collect()
    }

    #[track_caller]
    fn wait_for(&self, expected: &[u16]) {
        let has_it =
            |(_, history): &(_, History)| history.last().is_some_and(|last| last == expected);
        let histories =
            poll(format_args!("{expected:?}"), || self.histories(), |all| all.iter().all(has_it));
        assert!(
            histories.iter().all(|(_, history)| history.iter().all(|list| !list.is_empty())),
            "{histories:?}"
        );
    }
}

#[test]
#[ignore = "needs five clients of Consul"]
fn real_clients_follow_a_service_and_never_see_it_empty() {
    let programs = Programs::install();
    let machine = Machine::new();
    let [a, b, c] = [(); 3].map(|()| Api::new());
    let (_b, seed) = b.start(&machine, "b", &[]);
    let bind_c = share::address();
    let start_c = || {
        let args = ["--consul", &c.0, "--join", &seed, "--data-dir", &machine.path("c")];
        machine.start_at("c", &bind_c, &args).0
    };
    let mut agent_c = start_c();
    let bind = share::address();
    let start_a = || {
        machine
            .start_at(
                "a",
                &bind,
                &["--consul", &a.0, "--join", &seed, "--data-dir", &machine.path("a")],
            )
            .0
    };
    let agent_a = start_a();
    let consul = |api: &Api, line: &str| {
        run(Command::new(&programs.consul).args(line.split(' ')).env("CONSUL_HTTP_ADDR", &api.0))
            .expect(line)
    };
    let register_b = |port: u16| {
        let check = json!({ "TTL": "1h", "Status": "passing" });
        let service = json!({
            "Name": "web",
            "ID": "web-b",
            "Port": port,
            "Tags": ["traefik.enable=true"],
            "Check": check,
        });
        b.ok(&format!("PUT /v1/agent/service/register {service}"));
    };
    consul(&a, "services register -name=web -port=1001 -tag=traefik.enable=true");
    register_b(1002);
    consul(&c, "services register -name=web -id=web-c -port=1003 -tag=traefik.enable=true");
    assert_exit(&machine.run("wait --service web --instances 3 --agent a"), 0);
    consul(&a, "kv put app/greeting hello");
    assert_eq!(consul(&a, "kv get -recurse app/"), "app/greeting:hello\n");
    assert_eq!(consul(&a, "catalog services"), "web\n");

    let clients = Clients::start(&machine, &programs, &a);
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let _done = SetOnDrop(&is_done);
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                clients.sample();
                Deadline::new().pause("sampling");
            }
        });
        clients.wait_for(&[1001, 1002, 1003]);
        register_b(1004);
        clients.wait_for(&[1001, 1003, 1004]);
        b.ok("PUT /v1/agent/check/fail/service:web-b");
        clients.wait_for(&[1001, 1003]);
        b.ok("PUT /v1/agent/check/pass/service:web-b");
        consul(&c, "maint -enable -service=web-c");
        clients.wait_for(&[1001, 1004]);
        consul(&c, "maint -disable -service=web-c");
        clients.wait_for(&[1001, 1003, 1004]);
        for _ in 0..20 {
            drop(agent_c);
            clients.wait_for(&[1001, 1004]);
            agent_c = start_c();
            clients.wait_for(&[1001, 1003, 1004]);
        }
        drop(agent_c);
        clients.wait_for(&[1001, 1004]);
        agent_a.terminate();
        let _agent_a = start_a();
        register_b(1005);
        clients.wait_for(&[1001, 1005]);
    });
}
