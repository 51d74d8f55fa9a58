//! Sweeps over the settings of experiments.

use bruit_lab::experiment::{Experiment, Setup};
use bruit_lab::sweep::report::report;
use bruit_lab::sweep::*;

const BASE: Experiment = Experiment::new(60, 5);

fn sweep(setups: &[&str], axes: &[&str], runs: u64) -> Result<Sweep, String> {
    let setups: Vec<Setup> =
        setups.iter().map(|setup| setup.parse().expect("well formed")).collect();
    let axes = axes.iter().map(|axis| axis.parse()).collect::<Result<Vec<Axis>, String>>()?;
    Sweep::new(&setups, &BASE, &axes, runs)
}

fn rows(sweep: &Sweep, shard: &str, threads: usize) -> Vec<Row> {
    let mut rows = Vec::new();
    sweep.run(&sweep.runs_in(shard.parse().expect("valid shard")), threads, |row| {
        rows.push(row);
        true
    });
    rows
}

#[test]
fn cells_are_the_product_of_the_axes_and_rows_are_reproducible() {
    let sweep =
        sweep(&["rumor", "rumor:exchange=pull"], &["loss=0,10", "k=1..3"], 2).expect("valid sweep");
    assert_eq!((sweep.cells().len(), sweep.len()), (12, 24));
    let rows = rows(&sweep, "0/1", 2);
    assert_eq!(rows.iter().map(|row| row.run).collect::<Vec<_>>(), (0..24).collect::<Vec<_>>());
    let commands: Vec<&str> = rows.iter().map(|row| &row.replay[..]).collect();
    assert_eq!(
        commands[0],
        "bruit lab run gossip:k=1 --nodes 60 --loss 0% --horizon 1000 --seed 5"
    );
    assert_eq!(
        commands[3],
        "bruit lab run gossip:k=2 --nodes 60 --loss 0% --horizon 1000 --seed 6"
    );
    assert_eq!(
        commands[23],
        "bruit lab run pull:k=3 --nodes 60 --loss 10% --horizon 1000 --seed 6"
    );
    for row in &rows {
        let Cell { setup, experiment } = row.cell().expect("valid row");
        assert_eq!(experiment.command(&setup), row.replay);
        assert_eq!(
            bruit_lab::experiment::run(&setup, &experiment, |_| {}),
            Ok(row.outcome()),
            "{}",
            row.replay
        );
    }
}

#[test]
fn rows_are_independent_of_threads_and_shards() {
    let sweep =
        sweep(&["rumor", "tree:repair=ack"], &["loss=0,20", "crash=none,10%@2", "churn=0,1"], 3)
            .expect("valid sweep");
    let one = rows(&sweep, "0/1", 1);
    assert_eq!(one, rows(&sweep, "0/1", 3));
    let commands = one.iter().map(|row| row.cell().map(|cell| cell.command()));
    assert!(
        commands.eq(one.iter().map(|row| Ok(row.replay.clone())))
            && one.iter().any(|row| row.replay.contains("--churn 1%"))
    );
    let mut parts: Vec<Row> =
        (0..5).rev().flat_map(|i| rows(&sweep, &format!("{i}/5"), 2)).collect();
    assert_eq!(report(parts.clone()), report(one.clone()));
    parts.sort_by_key(|row| row.run);
    assert_eq!(parts, one);
}

#[test]
fn no_row_is_emitted_after_the_callback_stops_the_sweep() {
    let sweep = sweep(&["rumor"], &["k=1..5"], 10).expect("valid sweep");
    let mut received = Vec::new();
    sweep.run(&sweep.runs_in(Shard::default()), 3, |row| {
        received.push(row.run);
        received.len() < 7
    });
    assert_eq!(received, (0..7).collect::<Vec<_>>());
}

#[test]
fn report_lists_missing_runs_and_rejects_duplicates() {
    let sweep = sweep(&["rumor"], &["loss=0,100", "k=1"], 4).expect("valid sweep");
    let rows = rows(&sweep, "0/1", 1);
    let cells = report(rows.clone()).expect("all rows are present").cells;
    let mean = rows[..4].iter().map(|row| row.traffic).sum::<f64>() / 4.0;
    let quiet = cells[0].traffic;
    assert!(
        (quiet.mean.expect("the cell has a mean") - mean).abs() < 1e-12
            && quiet.runs == 4
            && quiet.error > Some(0.0),
        "{quiet:?}"
    );
    let lossy = cells[1].t99;
    assert_eq!(
        (lossy.mean, lossy.runs, cells[1].loss, cells[1].unfinished),
        (None, 0, 100.0, 0),
        "total loss ends the run"
    );
    let same = report(rows.iter().map(|row| Row { traffic: 0.99, ..row.clone() }).collect())
        .expect("all rows are present")
        .cells;
    assert_eq!((same[0].traffic.mean, same[0].traffic.error), (Some(0.99), Some(0.0)));
    let without = |gone: &[u64]| {
        rows.iter().filter(|row| !gone.contains(&row.run)).cloned().collect::<Vec<_>>()
    };
    let unfinished = report(without(&[0, 3, 7])).expect("some rows are present");
    assert_eq!(unfinished.missing.as_deref(), Some("3 of 8 runs are missing: 0, 3, 7"));
    assert_eq!(
        unfinished.cells.iter().map(|cell| (cell.runs, cell.missing_in_sweep)).collect::<Vec<_>>(),
        [(2, 3), (3, 3)]
    );
    assert_eq!(
        report([rows.clone(), without(&[1])].concat()),
        Err("7 of 8 runs are duplicated: 0, 2, 3, 4, 5, 6, 7".into())
    );
    assert_eq!(report(Vec::new()), Err("the input contains no runs".into()));
    let other = Row { sweep: "another".into(), ..rows[0].clone() };
    assert!(
        report([rows.clone(), vec![other]].concat())
            .is_err_and(|error| error.starts_with("the rows belong to two different sweeps"))
    );
    let beyond = Row { run: 8, ..rows[0].clone() };
    assert_eq!(report([rows, vec![beyond]].concat()), Err("run 8 of 8 is out of range".into()));
}

#[test]
fn plot_uses_the_numeric_setting_with_the_most_values() {
    let sweep = sweep(&["rumor"], &["exchange=push,pull", "k=1..3"], 2).expect("valid sweep");
    let cells = report(rows(&sweep, "0/1", 1)).expect("all rows are present").cells;
    let plotted = picture(&cells, None, "bruit lab report").expect("k differs");
    let curves: Vec<(&str, Vec<f64>)> = plotted.plots[0]
        .curves
        .iter()
        .map(|curve| (&curve.name[..], curve.points.iter().map(|point| point.x).collect()))
        .collect();
    assert_eq!(
        curves,
        [("exchange=push", vec![1.0, 2.0, 3.0]), ("exchange=pull", vec![1.0, 2.0, 3.0])]
    );
    assert_eq!(
        picture(&cells, Some("exchange"), "").err(),
        Some("cannot plot over exchange: it is not a varied numeric setting".into())
    );
}

#[test]
fn plot_caption_states_the_sample_size() {
    let sweep = sweep(&["rumor:k=3"], &["nodes=60,80"], 4).expect("valid sweep");
    let mut rows = rows(&sweep, "0/1", 1);
    rows.iter_mut().for_each(|row| row.t99 = Some(5.0));
    let source = |rows: &[Row]| {
        picture(&report(rows.to_vec()).expect("all rows are present").cells, None, "")
            .expect("nodes differ")
            .source
    };
    assert_eq!(source(&rows), "Means of 4 runs each, and their standard errors.");
    rows[5].t99 = None;
    let fewer = " t99 is the mean of the runs that have one: at least 3 per point.";
    assert_eq!(source(&rows), format!("Means of 4 runs each, and their standard errors.{fewer}"));
}

#[test]
fn invalid_sweeps_are_rejected_with_a_reason() {
    for (setups, axes, runs, error) in [
        (&["rumor", "mail"][..], &["k=1"][..], 1, "mail:k=1: mail has no setting k"),
        (&["rumor"], &["nodes=1"], 1, "invalid value \"1\" for nodes"),
        (
            &["rumor"],
            &["loss=0,0"],
            1,
            "duplicate cell: bruit lab run gossip --nodes 60 --loss 0% --horizon 1000 --seed 5",
        ),
        (
            &["rumor"],
            &["k=2,02"],
            1,
            "duplicate cell: bruit lab run gossip:k=02 --nodes 60 --loss 0% --horizon 1000 --seed \
             5",
        ),
        (&["rumor:k=2"], &["k=1..2"], 1, "k is set twice"),
        (
            &["rumor"],
            &["horizon=1..1000", "nodes=2..1000"],
            2,
            "the total number of runs must be between 1 and 1000000",
        ),
        (&["rumor"], &[], 0, "the total number of runs must be between 1 and 1000000"),
        (
            &["rumor"],
            &["k"],
            1,
            "invalid axis \"k\": expected a setting and its values, such as k=1,2 or k=1..5",
        ),
        (
            &["rumor"],
            &["k=1,"],
            1,
            "invalid axis \"k=1,\": expected a setting and its values, such as k=1,2 or k=1..5",
        ),
        (
            &["rumor"],
            &["k=5..1"],
            1,
            "invalid axis \"k=5..1\": expected a setting and its values, such as k=1,2 or k=1..5",
        ),
    ] {
        assert_eq!(sweep(setups, axes, runs).err(), Some(error.to_owned()));
    }
    assert!(sweep(&["rumor"], &["cut=none,3..8"], 1).is_ok_and(|sweep| sweep.len() == 2));
    assert!(
        ["1", "1/1", "2/1", "-1/2", "0/0"].iter().all(|invalid| invalid.parse::<Shard>().is_err())
    );
    let name =
        |axes: &[&str], runs| sweep(&["rumor"], axes, runs).map(|sweep| sweep.name().to_owned());
    assert!(
        name(&["k=1..2"], 2) == name(&["k=1,2"], 2) && name(&["k=1..2"], 2) != name(&["k=1..2"], 3)
    );
}
