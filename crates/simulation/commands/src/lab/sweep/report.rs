use super::table::Table;
use super::{bad_file, cut_off_note};
use crate::cli::{Format, ReportOptions};
use crate::lab::paper::command_line;
use crate::output;
use crate::text::{self, Align, print_lines};
use anyhow::{Result, anyhow, ensure};
use bruit_lab::experiment::Setup;
use bruit_lab::plot::format_number;
use bruit_lab::sweep::picture;
use bruit_lab::sweep::report::{Figure, Report, Summary, report as summaries};
use std::process::ExitCode;

/// Runs `lab report`.
pub(crate) fn report(options: &ReportOptions, format: Format) -> Result<ExitCode> {
    let Report { cells, missing } = match read(options) {
        Ok(report) => report,
        Err(error) => return Ok(bad_file(&error)),
    };
    // This keeps a script from taking an unfinished sweep for a complete one.
    let exit_code =
        if missing.is_some() { ExitCode::from(crate::exit::PARTIAL) } else { ExitCode::SUCCESS };
    match format {
        Format::Json => {
            for cell in &cells {
                output::json(cell);
            }
        }
        Format::Text => table(&cells).print(),
    }
    let cut_off = cut_off_note(cells.iter().map(|cell| cell.unfinished).sum());
    for note in
        cut_off.into_iter().chain(missing.map(|missing| format!("unfinished sweep: {missing}")))
    {
        match format {
            Format::Json => eprintln!("bruit: {note}"),
            Format::Text => println!("{note}"),
        }
    }
    if options.plot || options.svg.is_some() {
        let picture = picture(&cells, options.x.as_deref(), &command_line())
            .map_err(|error| anyhow!(error))?;
        if options.plot && format == Format::Text {
            println!();
            print_lines(&picture.text());
        }
        if let Some(file) = &options.svg {
            crate::files::overwrite(file, &picture.svg())?;
        }
    }
    Ok(exit_code)
}

fn read(options: &ReportOptions) -> Result<Report> {
    let mut rows = Vec::new();
    let picture = options.svg.as_ref().and_then(|path| path.canonicalize().ok());
    for file in &options.files {
        let is_picture = picture.is_some() && file.canonicalize().ok() == picture;
        ensure!(
            !is_picture,
            "--svg would overwrite the sweep {}: choose another file",
            file.display()
        );
        rows.extend(Table::read(file)?.records.into_iter().map(|record| record.row));
    }
    summaries(rows).map_err(|error| anyhow!(error))
}

/// Formats one row per combination: its settings, then the means and standard errors.
fn table(cells: &[Summary]) -> text::Table {
    let mut lines = vec![
        ["set-up", "nodes", "loss", "churn", "crash", "cut", "latency", "horizon", "runs"]
            .map(String::from)
            .to_vec(),
    ];
    lines[0]
        .extend(cells.iter().take(1).flat_map(Summary::figures).map(|(name, _)| name.to_owned()));
    let none = || "none".to_owned();
    let one_horizon = cells.windows(2).all(|pair| pair[0].horizon == pair[1].horizon);
    for cell in cells {
        let Summary { setup, nodes, loss, churn, horizon, runs, .. } = cell;
        let name =
            setup.parse::<Setup>().map_or_else(|_| setup.clone(), |setup| setup.display_name());
        let mut line = vec![name, nodes.to_string(), format!("{loss}%")];
        line.push(if *churn == 0.0 { none() } else { format!("{churn}%") });
        line.extend(cell.faults());
        line.push(if one_horizon { none() } else { horizon.to_string() });
        line.push(runs_of(*runs, cell.unfinished));
        line.extend(cell.figures().map(|(name, of)| match of.mean {
            // These figures apply to few experiments.
            Some(0.0) if ["wasted", "found"].contains(&name) => none(),
            None if ["error", "link_mean", "link_max"].contains(&name) => none(),
            _ => format_mean(of, *runs),
        }));
        lines.push(line);
    }
    // Omit columns that are "none" in every row.
    let columns = 0..lines[0].len();
    let shown: Vec<usize> =
        columns.filter(|at| lines[1..].iter().any(|line| line[*at] != "none")).collect();
    let mut table = text::Table::new(&[Align::Left]);
    for line in &lines {
        table.row(shown.iter().map(|at| &line[*at]));
    }
    table
}

fn runs_of(runs: u64, unfinished: u64) -> String {
    if unfinished == 0 { runs.to_string() } else { format!("{runs}, {unfinished} cut off") }
}

/// Formats a mean and its standard error. If only some runs have the figure, adds their number.
fn format_mean(of: Figure, runs: u64) -> String {
    let Some(mean) = of.mean else { return "never".to_owned() };
    // Round the error to two significant digits.
    let short =
        |error: f64| format!("{error:.1e}").parse().map_or_else(|_| String::new(), format_number);
    let error = of.error.map_or(String::new(), |error| format!(" ±{}", short(error)));
    let some = if of.runs == runs { String::new() } else { format!(" ({} of {runs})", of.runs) };
    format!("{}{error}{some}", format_number(mean))
}
