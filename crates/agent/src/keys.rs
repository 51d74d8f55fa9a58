//! `bruit keys`: generates encryption keys and lists their ids.

use crate::cli::Format;
use crate::files::{self, UnusableFile};
use crate::output;
use anyhow::{Context, Result, ensure};
use bruit::KeyRing;
use std::path::Path;
use std::process::ExitCode;

/// Generates a key. Prints the text of its file, or creates the file `out` and prints the key's id.
pub(crate) fn generate(out: Option<&Path>, format: Format) -> Result<ExitCode> {
    let mut entropy = [0; 32];
    getrandom::fill(&mut entropy).context("cannot get entropy from the operating system")?;
    let keys = KeyRing::generate(entropy);
    let text = keys.print();
    match (out, format) {
        (None, Format::Text) => print!("{}", *text),
        (None, Format::Json) => {
            output::json(&serde_json::json!({ "keys": ids(&keys), "contents": *text }))
        }
        (Some(path), _) => {
            let exists = path.symlink_metadata().is_ok();
            ensure!(
                !exists,
                "{} exists, and a key file is never overwritten: remove it, or choose another name",
                path.display()
            );
            files::create_secret(path, text.as_bytes())
                .context(UnusableFile::new("write", path))?;
            let ids = ids(&keys);
            let report = || println!("wrote {}, id {}", path.display(), ids.join(", "));
            format.print(&serde_json::json!({ "keys": ids }), report);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn ids(keys: &KeyRing) -> Vec<String> {
    keys.ids().map(|id| id.to_string()).collect()
}

/// Prints the ids of the keys in a file.
pub(crate) fn list(file: &Path, format: Format) -> Result<ExitCode> {
    let ids = ids(&bruit::read_keys(file)?);
    format.print(&serde_json::json!({ "keys": ids }), || print(ids.iter().map(String::as_str)));
    Ok(ExitCode::SUCCESS)
}

/// Prints one id per line, and marks the first key as the one that encrypts.
pub(crate) fn print<'a>(ids: impl Iterator<Item = &'a str>) {
    for (i, id) in ids.enumerate() {
        println!("{id}{}", if i == 0 { "  encrypts" } else { "" });
    }
}
