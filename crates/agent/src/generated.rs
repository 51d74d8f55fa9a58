//! The commands that describe the binary itself: its version, completion scripts and manual pages.

use crate::cli::{self, Format};
use crate::files::UnusableFile;
use crate::output::json;
use anyhow::{Context, Result};
use std::path::Path;
use std::process::ExitCode;

pub(crate) fn version(format: Format) {
    let version = env!("CARGO_PKG_VERSION");
    format.print(&serde_json::json!({ "name": "bruit", "version": version }), || {
        println!("bruit {version}")
    });
}

/// Prints a generated text. As JSON it is the only field of an object.
fn document(field: &str, text: &[u8], format: Format) {
    let text = String::from_utf8_lossy(text);
    format.print(&serde_json::json!({ field: text }), || print!("{text}"));
}

/// Prints the completion script for a shell.
pub(crate) fn completion(shell: clap_complete::Shell, format: Format) {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut cli::command(), "bruit", &mut script);
    document("script", &script, format);
}

/// Prints the manual page of `bruit`, or writes a page for each command into `folder`.
pub(crate) fn manual(folder: Option<&Path>, format: Format) -> Result<ExitCode> {
    if let Some(folder) = folder {
        let written = std::fs::create_dir_all(folder)
            .and_then(|()| clap_mangen::generate_to(cli::command(), folder));
        written.context(UnusableFile::new("write to", folder))?;
        if format == Format::Json {
            json(&serde_json::json!({ "dir": folder.to_string_lossy() }));
        }
    } else {
        let mut page = Vec::new();
        clap_mangen::Man::new(cli::command()).render(&mut page)?;
        document("page", &page, format);
    }
    Ok(ExitCode::SUCCESS)
}
