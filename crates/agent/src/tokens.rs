//! `bruit tokens`: generates bearer tokens.

use crate::cli::{Format, Tokens};
use crate::files::{self, UnusableFile};
use anyhow::{Context, Result, ensure};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bruit_daemon::settings::TOKEN_PREFIX;
use bruit_http::{Token, TokenHash};
use serde_json::json;
use std::process::ExitCode;

pub(crate) fn run(
    Tokens::Generate { name, scopes, out }: Tokens,
    format: Format,
) -> Result<ExitCode> {
    let mut entropy = [0; 32];
    getrandom::fill(&mut entropy).context("cannot get entropy from the operating system")?;
    let secret = format!("{TOKEN_PREFIX}{}", URL_SAFE_NO_PAD.encode(entropy));
    let out = out.unwrap_or_else(|| format!("{name}.token").into());
    let exists = out.symlink_metadata().is_ok();
    ensure!(
        !exists,
        "{} exists, and a token file is never overwritten: remove it, or choose another name",
        out.display()
    );
    files::create_secret(&out, format!("{secret}\n").as_bytes())
        .context(UnusableFile::new("write", &out))?;
    let token = Token { name, hash: TokenHash::of(secret.as_bytes()), scopes };
    let entry = bruit_daemon::token_table(&token);
    let scopes: Vec<String> = token.scopes.iter().map(ToString::to_string).collect();
    let file = out.to_string_lossy();
    let result = json!({
        "name": token.name,
        "hash": token.hash.to_string(),
        "scopes": scopes,
        "file": file,
        "entry": entry,
    });
    format.print(&result, || {
        print!("{entry}");
        eprintln!(
            "bruit: the token is in {file}; add its entry to the end of the agent's settings, put \
             `http_auth = \"require\"` at their top unless that setting is there, and reload"
        );
    });
    Ok(ExitCode::SUCCESS)
}
