use super::report::{Figure, Summary};
use crate::plot::{Axis, Curve, Picture, Plot, Point, Style};
use bruit_sim::sort_by_key;
use std::collections::BTreeSet;

/// The ratio of largest to smallest value from which an axis is logarithmic.
const LOG_SCALE_RATIO: f64 = 50.0;

/// The metrics to plot, with their axis labels.
const PLOTTED: [(&str, &str); 4] = [
    ("residue", "residue"),
    ("traffic", "traffic, per node"),
    ("t99", "t99, in cycles"),
    ("error", "error, relative to the average"),
];

/// Plots the residue, traffic and t99 of a sweep, and the error if it computes averages.
///
/// The x axis is the setting `x`, or by default the numeric setting with the most distinct values.
/// Each combination of the other varied settings gets a curve. Error bars extend one standard error
/// to each side.
///
/// # Errors
/// Returns an error if `x` is not a varied numeric setting, or if the sweep has none.
pub fn picture(cells: &[Summary], x: Option<&str>, command: &str) -> Result<Picture, String> {
    let varied = varied(cells);
    let numeric = |key: &&String| varied_numbers(cells, key).is_some();
    let key =
        match x {
            Some(x) => varied.iter().filter(numeric).find(|key| *key == x).ok_or_else(|| {
                format!("cannot plot over {x}: it is not a varied numeric setting")
            })?,
            None => {
                let count = |key: &&String| values(cells, key).len();
                // Iterate in reverse so that the first setting wins a tie.
                let best = varied.iter().rev().filter(numeric).max_by_key(count);
                best.ok_or("nothing to plot: the sweep varies no numeric setting")?
            }
        };
    let others: Vec<&String> = varied.iter().filter(|other| *other != key).collect();
    // Only an average has an error.
    let plotted = PLOTTED
        .iter()
        .filter(|(name, _)| *name != "error" || cells.iter().any(|cell| cell.error.runs > 0));
    let plots: Vec<Plot> =
        plotted.map(|(name, label)| plot(cells, key, &others, name, label)).collect();
    let names: Vec<&str> = plots.iter().map(|plot| &plot.title[..]).collect();
    Ok(Picture {
        title: format!("Over {key}: {}", names.join(", ")),
        source: source(cells),
        command: command.to_owned(),
        plots,
        rows: Vec::new(),
    })
}

/// Returns the caption that states the sample size. It may be smaller for t99, which a run that
/// never reached 99% lacks.
fn source(cells: &[Summary]) -> String {
    let runs = cells.iter().map(|cell| cell.runs).min().unwrap_or(0);
    let fewer = |name: &str| {
        let plotted = cells
            .iter()
            .flat_map(Summary::figures)
            .filter(|(other, figure)| *other == name && figure.runs > 0);
        plotted.map(|(_, figure)| figure.runs).min().filter(|min| *min < runs)
    };
    let exceptions = PLOTTED.iter().filter_map(|(name, _)| {
        Some(format!(
            " {name} is the mean of the runs that have one: at least {} per point.",
            fewer(name)?
        ))
    });
    let means = match cells.first().map_or(0, |cell| cell.missing_in_sweep) {
        0 => format!("Means of {runs} runs each"),
        missing => format!(
            "Unfinished sweep: {missing} runs are missing. Means of at least {runs} runs each"
        ),
    };
    let cut_off = match cells.iter().map(|cell| cell.unfinished).sum::<u64>() {
        0 => String::new(),
        runs => format!(" {runs} runs were cut off by the horizon."),
    };
    format!("{means}, and their standard errors.{}{cut_off}", exceptions.collect::<String>())
}

/// Returns the settings that differ between cells, in order of appearance: protocol settings first,
/// then experiment options.
fn varied(cells: &[Summary]) -> Vec<String> {
    let mut keys: Vec<String> = Vec::new();
    for (key, _) in cells.iter().flat_map(Summary::settings) {
        if !keys.contains(&key) && values(cells, &key).len() > 1 {
            keys.push(key);
        }
    }
    // A protocol setting that the first cell does not set was found after the experiment options,
    // so move it forward.
    sort_by_key(&mut keys, |key| Summary::WORLD.contains(&key.as_str()));
    keys
}

fn values(cells: &[Summary], key: &str) -> BTreeSet<Option<String>> {
    cells.iter().map(|cell| cell.setting(key)).collect()
}

/// Returns the value of a setting in each cell, or `None` unless all are numbers.
fn varied_numbers(cells: &[Summary], key: &str) -> Option<Vec<f64>> {
    cells.iter().map(|cell| cell.setting(key)?.trim_end_matches('%').parse().ok()).collect()
}

fn plot(cells: &[Summary], key: &str, others: &[&String], name: &str, y: &str) -> Plot {
    let xs = varied_numbers(cells, key).unwrap_or_default();
    let (low, high) = xs
        .iter()
        .fold((f64::INFINITY, f64::NEG_INFINITY), |(low, high), x| (low.min(*x), high.max(*x)));
    let axis = if low > 0.0 && high / low >= LOG_SCALE_RATIO {
        Axis::log10(key)
    } else {
        Axis::linear(key)
    };
    let label = |cell: &Summary| {
        let words = others.iter().filter_map(|other| Some((*other, cell.setting(other)?)));
        words
            .map(|(key, value)| if key == "protocol" { value } else { format!("{key}={value}") })
            .collect::<Vec<_>>()
            .join(" ")
    };
    let mut curves: Vec<Curve> = Vec::new();
    for (cell, x) in cells.iter().zip(&xs) {
        let figure = cell.figures().into_iter().find(|(other, _)| *other == name);
        let Some((_, Figure { mean: Some(y), error, .. })) = figure else { continue };
        let point = Point { x: *x, y, bar: error.map(|error| [y - error, y + error]) };
        let name = label(cell);
        match curves.iter_mut().find(|curve| curve.name == name) {
            Some(curve) => curve.points.push(point),
            None => curves.push(Curve {
                name,
                style: Style::Measured,
                hue: curves.len(),
                points: vec![point],
            }),
        }
    }
    for curve in curves.iter_mut() {
        curve.points.sort_by(|a, b| a.x.total_cmp(&b.x));
    }
    Plot { title: name.into(), x: axis, y: Axis::linear(y), curves }
}
