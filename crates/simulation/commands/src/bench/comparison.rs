//! The measurements of bruit and of another system, side by side.

use super::cell;
use super::child::{find_program, interruptible};
use crate::text::Table;
use anyhow::{Context, Result};
use bruit_lab::bench::{Sample, Summary};
use indicatif::ProgressBar;
use serde_json::{Map, Value, json};
use std::path::{Path, PathBuf};
use std::process::Command;

/// An installed program that bruit is compared with.
pub(super) struct Peer {
    name: &'static str,
    pub(super) program: PathBuf,
    /// The first line that the program prints when it is asked for its version.
    version: String,
}

impl Peer {
    /// Looks for the program `name`. If it is missing, says so and names the Debian package that
    /// has it.
    pub(super) fn find(
        name: &'static str,
        package: &str,
        version_argument: &str,
    ) -> Result<Option<Peer>> {
        let Some(program) = find_program(name) else {
            eprintln!(
                "bruit: `{name}` is not installed, so bruit is measured without it; Debian's \
                 package is `{package}`"
            );
            return Ok(None);
        };
        Peer::at(name, program, version_argument).map(Some)
    }

    /// Returns a library that is part of this program.
    pub(super) fn built_in(name: &'static str, version: &str) -> Peer {
        Peer { name, program: PathBuf::new(), version: version.into() }
    }

    /// Asks `program` for its version.
    pub(super) fn at(name: &'static str, program: PathBuf, version_argument: &str) -> Result<Peer> {
        let out = Command::new(&program).arg(version_argument).output();
        let out = out.with_context(|| format!("cannot run {}", program.display()))?;
        let version = String::from_utf8_lossy(&[out.stdout, out.stderr].concat())
            .lines()
            .next()
            .unwrap_or_default()
            .into();
        Ok(Peer { name, program, version })
    }
}

/// The trials of bruit, and of the peer if it is installed.
pub(super) struct Comparison {
    pub(super) peer: Option<Peer>,
    pub(super) ours: Vec<Sample>,
    pub(super) theirs: Vec<Sample>,
}

impl Comparison {
    pub(super) fn with(peer: Option<Peer>) -> Comparison {
        Comparison { peer, ours: Vec::new(), theirs: Vec::new() }
    }

    /// Returns the number of systems that are measured.
    pub(super) fn systems(&self) -> u64 {
        1 + u64::from(self.peer.is_some())
    }

    /// Runs the trials of both systems in turns, and then clears `bar`. `trial` receives the peer's
    /// program, or `None` for bruit.
    pub(super) fn measure(
        &mut self,
        trials: u32,
        bar: &ProgressBar,
        trial: impl AsyncFn(Option<&Path>) -> Result<Sample>,
    ) -> Result<()> {
        let outcome = interruptible(async {
            for _ in 0..trials {
                self.ours.push(trial(None).await.context("cannot measure bruit")?);
                if let Some(Peer { name, program, .. }) = &self.peer {
                    self.theirs.push(
                        trial(Some(program))
                            .await
                            .with_context(|| format!("cannot measure {name}"))?,
                    );
                }
            }
            Ok(())
        });
        bar.finish_and_clear();
        outcome
    }

    /// Returns the spread of each measurement for both systems, and the ratio of their medians.
    pub(super) fn json(&self) -> Value {
        let ours = Summary::of(&self.ours);
        let theirs = Summary::of(&self.theirs);
        let peer = self.peer.as_ref().map(|peer| {
            let ratios = ours
                .rows()
                .iter()
                .map(|(name, _)| (name.clone(), json!(ratio(&ours, &theirs, name))));
            json!({
                "name": peer.name,
                "version": peer.version,
                "figures": theirs,
                "ratios": ratios.collect::<Map<_, _>>(),
            })
        });
        json!({ "bruit": ours, "peer": peer })
    }

    /// Prints the medians of both systems and their ratio.
    pub(super) fn print(&self, title: &str) {
        let ours = Summary::of(&self.ours);
        let theirs = Summary::of(&self.theirs);
        let mut table = Table::of_figures();
        if let Some(Peer { name, version, .. }) = &self.peer {
            println!("{title}; {name} reports \"{version}\"");
            table.row(["", "bruit", name, &format!("bruit/{name}")]);
        } else {
            println!("{title}");
            table.row(["", "bruit"]);
        }
        for (name, spread) in ours.rows() {
            let ratio =
                ratio(&ours, &theirs, name).map_or("-".into(), |ratio| format!("{ratio:.3}"));
            let compared = self.peer.as_ref().map(|_| [cell(theirs.median(name)), ratio]);
            table.row(
                [name.clone(), cell(spread.median)]
                    .into_iter()
                    .chain(compared.into_iter().flatten()),
            );
        }
        table.print();
    }
}

fn ratio(ours: &Summary, theirs: &Summary, name: &str) -> Option<f64> {
    Some(ours.median(name)? / theirs.median(name)?).filter(|ratio| ratio.is_finite())
}
