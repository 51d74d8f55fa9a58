//! `bruit lab article`: measures published claims about gossip.

use crate::cli::{ArticleOptions, Format};
use crate::lab::paper::{json_with_seed, print_seed};
use crate::lab::{layout, verdicts};
use crate::output::{self, progress, threads};
use crate::text::print_lines;
use anyhow::Result;
use bruit_lab::article::{CLAIMS, Claim, Effort, Row};
use bruit_lab::paper::Seeds;
use std::process::ExitCode;

/// Runs `lab article`.
pub(crate) fn run(options: &ArticleOptions, format: Format) -> Result<ExitCode> {
    let wanted = |claim: &&Claim| {
        options.rows.is_empty() || options.rows.iter().any(|row| row == claim.name)
    };
    let claims: Vec<&Claim> = CLAIMS.iter().filter(wanted).collect();
    let effort =
        Effort { quick: options.quick, threads: threads(), seeds: Seeds::new(options.seed) };
    print_seed(options.seed, format);
    if format == Format::Text {
        layout::print_paragraph(verdicts::LEGEND);
        println!();
    }
    let bar = progress(claims.len() as u64, "claims");
    let mut confirmed = 0;
    for claim in &claims {
        bar.set_message(claim.name);
        let row = claim.run(effort);
        confirmed += usize::from(row.ok);
        bar.inc(1);
        bar.suspend(|| match format {
            Format::Json => json_with_seed(&row, options.seed),
            Format::Text => print(&row, options.seed),
        });
    }
    bar.finish_and_clear();
    if format == Format::Text {
        println!("{confirmed} of {} claims confirmed", claims.len());
    }
    Ok(output::exit_code(confirmed == claims.len()))
}

fn print(row: &Row, seed: u64) {
    layout::print_item(&format!("{}: {}", row.about, row.claim));
    print_lines(&verdicts::lines(&row.verdicts));
    let is_seeded = seed != Seeds::DEFAULT_BASE && row.command.starts_with("bruit lab paper ");
    layout::print_command(&format!(
        "full run: {}{}",
        row.command,
        if is_seeded { format!(" --seed {seed}") } else { String::new() }
    ));
    println!();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Simulation;
    use clap::{Command, Subcommand};

    #[test]
    fn every_claim_has_a_valid_command() {
        for Claim { name, command, .. } in CLAIMS {
            let parsed = Simulation::augment_subcommands(Command::new("bruit"))
                .try_get_matches_from(command.split(' '));
            assert!(
                parsed.is_ok(),
                "{name}: {command}: {}",
                parsed.err().map(|e| e.to_string()).unwrap_or_default()
            );
        }
    }
}
