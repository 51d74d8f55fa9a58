//! The HTTPS listeners of the office's agents, and the credentials with which mirrors reach them.

use super::network;
use crate::node::{Node, NodeSet};
use crate::process::{command, run};
use crate::sandbox::ROOT;
use anyhow::{Result, ensure};
use std::fs;
use std::path::Path;

const PORT: u16 = 7980;
const SCOPES: &str =
    "read:kv:prices/,read:kv:sales/,write:kv:sales/,read:kv:shops/,write:kv:shops/north/";

/// Creates one certificate for all `nodes`, and the shop's token, as the manual describes.
pub(super) fn create_credentials(bruit: &Path, nodes: NodeSet) -> Result<()> {
    let addresses =
        Vec::from_iter(nodes.iter().map(|node| format!("IP:{}", network::address(node))));
    let mut openssl = command("openssl");
    openssl.current_dir(ROOT).args(["req", "-x509", "-nodes", "-subj", "/CN=office"]);
    openssl.args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]);
    openssl.args(["-addext", &format!("subjectAltName={}", addresses.join(","))]);
    run(openssl.args(["-out", "office.pem", "-keyout", "office.key"]), "")?;

    let arguments = ["tokens", "generate", "shop", "--scope", SCOPES];
    let token = command(bruit).current_dir(ROOT).args(arguments).output()?;
    let error = String::from_utf8_lossy(&token.stderr);
    ensure!(token.status.success(), "`bruit tokens generate` failed: {error}");
    let settings = [b"http_auth = \"require\"\n", &token.stdout[..]].concat();
    Ok(fs::write(format!("{ROOT}/office.toml"), settings)?)
}

pub(super) fn agent_arguments(node: Node) -> [String; 4] {
    [
        format!("--config={ROOT}/office.toml"),
        format!("--http={}:{PORT}", network::address(node)),
        format!("--tls-cert={ROOT}/office.pem"),
        format!("--tls-key={ROOT}/office.key"),
    ]
}

pub(crate) fn url(node: Node) -> String {
    format!("https://{}:{PORT}", network::address(node))
}

/// The options of `bruit kv mirror` that name the credentials.
pub(crate) fn mirror_arguments() -> [String; 2] {
    [
        format!("--remote-ca-file={ROOT}/office.pem"),
        format!("--remote-token-file={ROOT}/shop.token"),
    ]
}
