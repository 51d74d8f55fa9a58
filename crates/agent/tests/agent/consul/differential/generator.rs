//! Generates requests. Names come from short lists, so that most requests affect what earlier ones
//! have created, and the others name something unknown.

use bruit::proto::Rng;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

const NAMES: &[&str] = &["web", "web", "MyApp", "a/b #é"];
const IDS: &[&str] = &["web", "Web-2", "10.1.0.7:80/x y"];
const CHECK_IDS: &[&str] = &["disk", "Heap size", "service:web", "service:Web-2:1"];
const TAGS: &[&str] = &["v1", "V1", "canary", "a=1", "a=2", "a=", "a", "", "Host(`é`) && \"x\""];
const ADDRESSES: &[&str] =
    &["", "10.1.0.7", "2001:DB8:0::1", "Web.Example.org", "https://example.org/a"];
const META_KEYS: &[&str] = &["owner", "Owner", "zone_1"];
const TEXTS: &[&str] = &["", "ops", "no <disk> & \"é\""];
const STATUSES: &[&str] = &["passing", "passing", "passing", "warning", "critical"];
const KEYS: &[&str] = &["a", "A", "a/", "a/b", "a/b/c", "a/b c", "a-b", "ab", "é/?#%"];

/// The selectors by which a route's filter names the fields of an instance.
struct Selectors {
    name: &'static str,
    /// What precedes the other fields.
    prefix: &'static str,
}

pub(super) struct Generator(Rng);

impl Generator {
    pub(super) fn new(seed: u64) -> Generator {
        Generator(Rng::seeded(seed))
    }

    pub(super) fn key_write(&mut self) -> String {
        let key = self.escaped(KEYS);
        match self.0.below(8) {
            0 => format!("DELETE /v1/kv/{key}"),
            1 => format!("DELETE /v1/kv/{key}?recurse"),
            _ => format!("PUT /v1/kv/{key} {}", self.pick(TEXTS).repeat(self.pick(&[1, 2, 500]))),
        }
    }

    /// Returns a change of an instance, a check or a maintenance mode.
    pub(super) fn service_write(&mut self) -> String {
        let id = self.escaped(IDS);
        let check = self.escaped(CHECK_IDS);
        let text = self.escaped(TEXTS);
        let rest = match self.0.below(20) {
            0..4 => format!("service/register {}", self.service()),
            4..6 => format!("service/register?replace-existing-checks=true {}", self.service()),
            6 => format!("service/deregister/{id}"),
            7..10 => format!("check/register {}", self.separate_check()),
            10 => format!("check/deregister/{check}"),
            11..14 => format!("check/{}/{check}?note={text}", self.pick(&["pass", "warn", "fail"])),
            14..16 => {
                let status = self.pick(STATUSES);
                let output = format!("output: {}", self.pick(TEXTS));
                let update = json!({ "Status": status, "Output": output });
                format!("check/update/{check} {update}")
            }
            16..18 => format!("service/maintenance/{id}?enable={}&reason={text}", self.one_in(2)),
            _ => format!("maintenance?enable={}&reason={text}", self.one_in(4)),
        };
        format!("PUT /v1/agent/{rest}")
    }

    /// Returns paths that only the agent of the instances can answer.
    pub(super) fn local_reads(&mut self) -> Vec<String> {
        let selectors = Selectors { name: "Service", prefix: "" };
        vec![
            "agent/services".into(),
            "agent/checks".into(),
            format!("agent/services?filter={}", self.filter(&selectors)),
            format!("agent/checks?filter=Status!={}", self.pick(STATUSES)),
            format!("agent/service/{}", self.escaped(IDS)),
            format!("agent/health/service/id/{}", self.escaped(IDS)),
            format!("agent/health/service/name/{}", self.escaped(NAMES)),
        ]
    }

    /// Returns paths that list all instances and keys, followed by some that select among them.
    pub(super) fn cluster_reads(&mut self) -> Vec<String> {
        let health = Selectors { name: "Service.Service", prefix: "Service." };
        let catalog = Selectors { name: "ServiceName", prefix: "Service" };
        let name = self.escaped(NAMES);
        let key_options =
            ["", "?raw", "?recurse", "?keys", "?keys&separator=/", "?keys&separator=b"];
        let others = [
            "kv/?recurse".into(),
            "catalog/services".into(),
            "catalog/node/n1".into(),
            format!("health/service/{name}?passing"),
            format!("health/service/{name}?tag={}", self.escaped(TAGS)),
            format!("health/service/{name}?filter={}", self.filter(&health)),
            format!("catalog/service/{name}?tag={}&tag={}", self.escaped(TAGS), self.escaped(TAGS)),
            format!("catalog/service/{name}?filter={}", self.filter(&catalog)),
            format!("kv/{}{}", self.escaped(KEYS), self.pick(&key_options)),
        ];
        NAMES.iter().map(|name| format!("health/service/{}", escape(name))).chain(others).collect()
    }

    fn service(&mut self) -> Value {
        let mut tags = self.list(6, |it| it.pick(TAGS).to_owned());
        if self.one_in(4) {
            // More than a datagram holds.
            tags.push(format!("rule={}", "x".repeat(1500 + self.0.below(4000) as usize)));
        }
        let meta = self.list(3, |it| (it.pick(META_KEYS), it.pick(TEXTS)));
        let weights = json!({ "Passing": self.pick(&[1, 5]), "Warning": self.pick(&[0, 1, 3]) });
        let tagged_address = json!({ "Address": "10.1.0.8", "Port": 9 });
        let checks = match self.0.below(3) {
            0 => ("Check", self.check()),
            1 => ("Checks", self.list(3, Generator::check).into()),
            _ => {
                let mut check = self.check();
                check["CheckID"] = self.pick(CHECK_IDS).into();
                ("Check", check)
            }
        };
        let optional = [
            ("Port", self.pick(&[0, 80, 65535]).into()),
            ("Address", self.pick(ADDRESSES).into()),
            ("Tags", tags.into()),
            ("Meta", meta.into_iter().collect()),
            ("Weights", weights),
            ("TaggedAddresses", json!({ self.pick(&["grpc", "lan_ipv4"]): tagged_address })),
            checks,
        ];
        let mut service = json!({ "Name": self.pick(NAMES) });
        let id = self.pick(IDS);
        // The id defaults to the name.
        if service["Name"] != id {
            service["ID"] = id.into();
        }
        self.add_some(service, optional)
    }

    /// Returns a TTL check, whose status depends only on the requests.
    fn check(&mut self) -> Value {
        let optional = [
            ("Status", self.pick(STATUSES).into()),
            ("Name", self.pick(TEXTS).into()),
            ("Notes", self.pick(TEXTS).into()),
        ];
        self.add_some(json!({ "TTL": "24h" }), optional)
    }

    fn separate_check(&mut self) -> Value {
        let mut check = self.check();
        check["Name"] = self.pick(CHECK_IDS).into();
        let optional = [("ID", self.pick(CHECK_IDS).into()), ("ServiceID", self.pick(IDS).into())];
        self.add_some(check, optional)
    }

    fn filter(&mut self, selectors: &Selectors) -> String {
        escape(&self.expression(selectors, 2))
    }

    fn expression(&mut self, selectors: &Selectors, depth: u32) -> String {
        if depth == 0 || self.one_in(3) {
            return format!("{}{}", self.pick(&["", "", "not "]), self.condition(selectors));
        }
        let [left, right] = [(); 2].map(|()| self.expression(selectors, depth - 1));
        let both = format!("{left} {} {right}", self.pick(&["and", "or"]));
        match self.0.below(4) {
            0 => format!("({both})"),
            1 => format!("not ({both})"),
            _ => both,
        }
    }

    fn condition(&mut self, Selectors { name, prefix }: &Selectors) -> String {
        let equals = self.pick(&["==", "!="]);
        let is_in = self.pick(&["in", "not in"]);
        let key = self.pick(META_KEYS);
        match self.0.below(8) {
            0 => format!("{name} {equals} `{}`", self.pick(NAMES)),
            1 => format!("{prefix}ID{equals}\"{}\"", self.pick(IDS)),
            2 => format!("{prefix}Port {equals} 80"),
            3 => format!("{prefix}Address {equals} \"{}\"", self.pick(ADDRESSES)),
            4 => format!("{prefix}Meta.{key} {equals} {}", self.pick(&["ops", "\"\""])),
            5 => format!("{key} {is_in} {prefix}Meta"),
            _ => format!("{} {is_in} {prefix}Tags", self.pick(&["v1", "a", "\"a=\"", "\"\""])),
        }
    }

    /// Adds about three in four of the fields.
    fn add_some<const N: usize>(&mut self, mut object: Value, fields: [(&str, Value); N]) -> Value {
        for (name, value) in fields {
            if !self.one_in(4) {
                object[name] = value;
            }
        }
        object
    }

    fn list<T>(&mut self, max_len: u32, item: impl Fn(&mut Generator) -> T) -> Vec<T> {
        (0..self.0.below(max_len + 1)).map(|_| item(self)).collect()
    }

    fn escaped(&mut self, choices: &[&str]) -> String {
        escape(self.pick(choices))
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.below(choices.len() as u32) as usize]
    }

    fn one_in(&mut self, n: u32) -> bool {
        self.0.below(n) == 0
    }
}

/// Escapes everything but slashes, which clients send as they are.
fn escape(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string().replace("%2F", "/")
}
