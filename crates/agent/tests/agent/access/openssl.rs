//! Makes and serves certificate chains with the `openssl` command.

use crate::machine::{Machine, assert_exit};
use crate::{share, wait};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

const CA_SETTINGS: &str = "[ca]\ndefault_ca = test\n[test]\ndatabase = index\nnew_certs_dir = \
                           .\nrand_serial = yes\npolicy = any\n[any]\ncommonName = supplied\n";

#[derive(Clone, Copy, Debug)]
pub(super) enum Dates {
    Past,
    Current,
    Future,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Certificate {
    /// The arguments of `-newkey`.
    pub(super) key: &'static str,
    /// The digest with which its issuer signs it.
    pub(super) digest: &'static str,
    /// Without any, OpenSSL before 3.2 makes a certificate of version 1.
    pub(super) extensions: &'static str,
    pub(super) dates: Dates,
}

impl Certificate {
    pub(super) const fn with(extensions: &'static str) -> Certificate {
        Certificate {
            key: "ec -pkeyopt ec_paramgen_curve:P-256",
            digest: "sha256",
            extensions,
            dates: Dates::Current,
        }
    }

    /// Issues each certificate with the next one, and the last with itself. `sent.pem` gets the
    /// intermediates.
    pub(super) fn issue_chain(machine: &Machine, chain: &[Certificate]) {
        let root = chain.len() - 1;
        for (index, certificate) in chain.iter().enumerate().rev() {
            certificate.issue(machine, index, root.min(index + 1));
        }
        machine.write(
            "sent.pem",
            (1..root).map(|index| machine.read(&format!("{index}.pem"))).collect::<String>(),
        );
    }

    /// Writes `INDEX.pem` and `INDEX.key`. The common name of number 0 is `localhost`.
    pub(super) fn issue(&self, machine: &Machine, index: usize, issuer: usize) {
        let name = if index == 0 { "localhost".into() } else { format!("ca-{index}") };
        run(
            machine,
            &format!(
                "req -new -nodes -newkey {} -subj /CN={name} -keyout {index}.key -out {index}.csr",
                self.key
            ),
        );
        self.sign(machine, index, issuer);
    }

    /// Replaces `INDEX.pem` with a certificate for the same name and key, and returns it.
    pub(super) fn sign(&self, machine: &Machine, index: usize, issuer: usize) -> String {
        let Certificate { digest, extensions, dates, .. } = self;
        machine.write("ca.cnf", CA_SETTINGS);
        machine.write("index", "");
        machine.write("extensions", extensions);
        let (start, end) = match dates {
            Dates::Past => (2001, 2002),
            Dates::Current => (2001, 2100),
            Dates::Future => (2099, 2100),
        };
        let signer =
            if issuer == index { "-selfsign".into() } else { format!("-cert {issuer}.pem") };
        let extensions = if extensions.is_empty() { "" } else { "-extfile extensions" };
        let dates = format!("-startdate {start}0101000000Z -enddate {end}0101000000Z");
        let files =
            format!("-config ca.cnf -in {index}.csr -out {index}.pem -keyfile {issuer}.key");
        run(
            machine,
            &format!("ca -batch -notext {files} {signer} -md {digest} {dates} {extensions}"),
        );
        machine.read(&format!("{index}.pem"))
    }
}

fn openssl(machine: &Machine, line: &str) -> Command {
    let mut command = Command::new("openssl");
    command.args(line.split_whitespace()).current_dir(&machine.0);
    command
}

fn run(machine: &Machine, line: &str) {
    assert_exit(&openssl(machine, line).output().unwrap(), 0);
}

/// `openssl s_server` with the chain of [`Certificate::issue_chain`].
pub(super) struct Server {
    process: Child,
    pub(super) port: u16,
}

impl Server {
    pub(super) fn start(machine: &Machine, version: &str) -> Server {
        let port = share::port();
        let chain = if machine.read("sent.pem").is_empty() { "" } else { "-cert_chain sent.pem" };
        let line = format!(
            "s_server -www -accept 127.0.0.1:{port} -cipher DEFAULT@SECLEVEL=0 -cert 0.pem -key \
             0.key {chain} {version}"
        );
        let process =
            openssl(machine, &line).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let server = Server { process, port };
        wait::until("the server listens", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}
