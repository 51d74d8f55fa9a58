//! TLS and bearer tokens on `--http`.

mod chain;
mod client;
mod consul;
mod encodings;
mod mirror;
mod openssl;
mod reload;
mod scopes;
mod settings;
mod transport;
mod trust;
mod verdicts;

use crate::machine::{Agent, Machine, assert_contains, assert_exit, text};
use crate::share;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use std::process::{Command, Output};

/// A host name that the certificates cover, and that curl is told to resolve to loopback.
const HOST: &str = "agent.example.org";

/// A directory with a CA in `ca.pem`, a certificate in `cert.pem` and `key.pem`, tokens, and the
/// settings `bruit.toml`.
struct Site {
    machine: Machine,
    port: u16,
    ca: Issuer<'static, KeyPair>,
}

impl Site {
    /// Creates a site with these tokens, each given as its name and its scopes.
    fn new(tokens: &[(&str, &str)]) -> Site {
        let (mut params, key) = (CertificateParams::default(), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test CA");
        let ca = params.self_signed(&key).unwrap().pem();
        let site =
            Site { machine: Machine::new(), port: share::port(), ca: Issuer::new(params, key) };
        site.write("ca.pem", ca);
        site.issue(2100);
        site.configure(
            &tokens.iter().map(|(name, scopes)| site.generate(name, scopes)).collect::<String>(),
        );
        site
    }

    /// Replaces the certificate with one that expires at the start of `year`.
    fn issue(&self, year: i32) {
        let mut params =
            CertificateParams::new([HOST, "localhost", "127.0.0.1", "192.0.2.1"].map(String::from))
                .unwrap();
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        self.write("cert.pem", params.signed_by(&key, &self.ca).unwrap().pem());
        self.write("key.pem", key.serialize_pem());
    }

    /// Generates a token in the file `NAME.token`, and returns its entry.
    fn generate(&self, name: &str, scopes: &str) -> String {
        let out = self.local(&format!("tokens generate {name} --scope {scopes}")).output().unwrap();
        assert_exit(&out, 0);
        text(&out.stdout)
    }

    fn secret(&self, name: &str) -> String {
        self.read(&format!("{name}.token")).trim().into()
    }

    /// Writes settings that consist of the listener, the certificate and `rest`. Tokens in `rest` are
    /// required.
    fn configure(&self, rest: &str) {
        let needs_rule = rest.contains("[tokens.") && !rest.contains("http_auth");
        let rule = if needs_rule { "http_auth = 'require'\n" } else { "" };
        self.write(
            "bruit.toml",
            format!(
                "http = '127.0.0.1:{}'\ntls_cert = 'cert.pem'\ntls_key = 'key.pem'\n{rule}{rest}",
                self.port
            ),
        );
    }

    fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        self.machine.write(name, contents);
    }

    fn read(&self, name: &str) -> String {
        self.machine.read(name)
    }

    /// Replaces the first occurrence of `old` in the settings.
    fn edit(&self, old: &str, new: &str) {
        let settings = self.read("bruit.toml");
        assert!(settings.contains(old), "{old}: {settings}");
        self.write("bruit.toml", settings.replacen(old, new, 1));
    }

    /// Starts the agent `a` and waits until it is ready.
    fn start(&self) -> Agent {
        let agent = Agent::spawn(
            &mut self.local("agent --node a --bind 127.0.0.1:0 --profile local -c bruit.toml"),
        );
        self.run("wait --ready --timeout 2m", 0);
        agent
    }

    /// Returns a command in the site's directory, which uses the control socket.
    fn local(&self, line: &str) -> Command {
        let mut command = self.machine.command(&line.split(' ').collect::<Vec<_>>());
        command.current_dir(&self.machine.0);
        command
    }

    /// Runs a [`local`](Site::local) command, asserts its exit code, and returns all its output.
    #[track_caller]
    fn run(&self, line: &str, code: i32) -> String {
        finish(&mut self.local(line), code)
    }

    fn url(&self) -> String {
        format!("https://127.0.0.1:{}", self.port)
    }

    /// Returns a command that connects over TLS with the token `name`.
    fn remote(&self, name: &str, line: &str) -> Command {
        self.local(&format!(
            "--agent {} --ca-file ca.pem --token-file {name}.token {line}",
            self.url()
        ))
    }

    /// Sends requests, each as `METHOD PATH [BODY]`, with one run of curl. Returns the status and
    /// the body of each response.
    fn curl(&self, token: Option<&str>, requests: &[impl AsRef<str>]) -> Vec<(u16, String)> {
        let mut curl = Command::new("curl");
        for (i, request) in requests.iter().enumerate() {
            let mut words = request.as_ref().splitn(3, ' ');
            let (method, path, body) = (words.next().unwrap(), words.next().unwrap(), words.next());
            curl.args((i > 0).then_some("--next")).args([
                "-sS",
                "--path-as-is",
                "--noproxy",
                "*",
                "--cacert",
                "ca.pem",
            ]);
            curl.args([
                "--resolve",
                &format!("{HOST}:{}:127.0.0.1", self.port),
                "-w",
                "\u{1}%{http_code}\u{2}",
                "-X",
                method,
            ]);
            curl.args(token.iter().flat_map(|name| ["--oauth2-bearer".into(), self.secret(name)]));
            curl.args(body.iter().flat_map(|body| ["--data-raw", *body]))
                .arg(format!("https://{HOST}:{}{path}", self.port));
        }
        let output = finish(curl.current_dir(&self.machine.0), 0);
        let responses =
            output.split_terminator('\u{2}').map(|response| response.split_once('\u{1}').unwrap());
        let responses: Vec<_> =
            responses.map(|(body, status)| (status.parse().unwrap(), body.into())).collect();
        assert_eq!(responses.len(), requests.len());
        responses
    }
}

#[track_caller]
fn finish(command: &mut Command, code: i32) -> String {
    let out: Output = command.output().unwrap();
    assert_exit(&out, code);
    text(&out.stdout) + &text(&out.stderr)
}
