//! Output and exit codes of `bruit lab`.

use super::{bruit, json, scratch};
use crate::effort;
use crate::machine::{
    assert_contains, assert_contains_all, assert_exit, assert_stderr, json_lines, text,
};
use serde_json::Value;
use std::path::PathBuf;

/// Asserts that the replay command of a row prints the same row.
#[track_caller]
fn assert_replays(row: &Value) {
    let command =
        row["replay"].as_str().and_then(|line| line.strip_prefix("bruit ")).expect("a command");
    assert_eq!(
        json(&command.split(' ').collect::<Vec<_>>()),
        std::slice::from_ref(row),
        "{command}"
    );
}

/// Runs `bruit lab` and returns its text, which must fit in 100 columns apart from command lines.
#[track_caller]
fn lab_text(args: &[&str]) -> String {
    let output = text(&bruit(&[&["lab"], args].concat()).stdout);
    let fits = |line: &str| line.chars().count() <= 100 || line.starts_with("bruit lab ");
    assert!(output.lines().all(fits), "{output}");
    output
}

/// Returns the words of the first line whose first word is `label`.
#[track_caller]
fn cells<'a>(output: &'a str, label: &str) -> Vec<&'a str> {
    let mut rows = output.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    rows.find(|row| row.first() == Some(&label)).expect(output)
}

#[test]
fn replay_of_invalid_case_file_exits_78() {
    let file = scratch().join("no.case");
    std::fs::write(&file, "{}").expect("a file");
    assert_stderr(
        &bruit(&["lab", "replay", file.to_str().expect("UTF-8")]),
        78,
        &["no.case is not a valid case file"],
    );
    assert_exit(&bruit(&["lab", "replay", "there-is-none"]), 78);
}

#[test]
fn lab_check_passes_a_few_seeds() {
    let count = effort::sample_or(1, 3);
    let seed = effort::sample_or(5, 11);
    let report =
        &json(&["lab", "check", "--seeds", &count.to_string(), "--seed", &seed.to_string()])[0];
    assert_eq!((&report["cases"], &report["first_seed"]), (&count.into(), &seed.into()));
    assert_eq!(report["failures"], Value::Array(Vec::new()));
}

#[test]
fn paper_results_are_compared_with_published_values() {
    let verdicts = json(&["lab", "paper", "cassandra-wiki"])[0]["verdicts"]
        .as_array()
        .expect("a list")
        .clone();
    assert_eq!(verdicts.len(), 3);
    for verdict in &verdicts {
        assert!(
            verdict["ok"] == true
                && verdict["seen"] == verdict["bound"]
                && verdict["claim"].is_string(),
            "{verdict}"
        );
    }
    let output = lab_text(&["paper", "cassandra-wiki"]);
    assert_eq!(output.matches("  10.0.0.1:1259909635:325\n  10.0.0.2:1259911052:61\n").count(), 1);
    assert_contains(&output, "\n  10.0.0.2:1259911052 normal=token:62 heartbeat:63\n");
    assert_contains_all(&output, &["that were not requested", "\n3 of 3 results ok\n"]);
    let output = lab_text(&["paper", "cassandra-round", "--rounds", "2000"]);
    assert_eq!(cells(&output, "measured"), ["measured", "paper", "accepted"]);
    assert_eq!(cells(&output, "a"), ["a", "live", "peer", "100%", "100%", "100%", "ok"]);
    let paper = &json(&["lab", "paper", "cassandra-round", "--rounds", "20000"])[0];
    assert!(paper["ok"] == true && paper["verdicts"][0]["bound"][1].is_f64(), "{paper}");
}

/// Set `UPDATE_PICTURE=1` to regenerate `docs/lab.svg`.
#[test]
fn readme_plot_matches_command_output() {
    const PICTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/lab.svg");
    let file = scratch().join("lab.svg");
    assert_exit(
        &bruit(&["lab", "paper", "demers-1", "--quick", "--svg", file.to_str().expect("UTF-8")]),
        0,
    );
    let drawn = std::fs::read_to_string(&file).expect("a picture");
    if std::env::var_os("UPDATE_PICTURE").is_some() {
        std::fs::write(PICTURE, &drawn).expect("docs/lab.svg");
    }
    assert_eq!(
        drawn,
        std::fs::read_to_string(PICTURE).expect("docs/lab.svg"),
        "UPDATE_PICTURE=1 updates docs/lab.svg"
    );
}

#[test]
fn paper_is_plotted_as_text() {
    let output =
        text(&bruit(&["lab", "paper", "cassandra-round", "--rounds", "2000", "--plot"]).stdout);
    let claim = output.lines().find(|line| {
        line.starts_with("healthy, L=63 U=0 S=3: a seed besides") && line.contains('├')
    });
    assert!(claim.is_some_and(|line| line.contains('●') && line.contains(" to ")), "{output}");
    let unwritable = scratch().join("no-folder/x.svg");
    let out =
        bruit(&["lab", "paper", "cassandra-wiki", "--svg", unwritable.to_str().expect("UTF-8")]);
    assert_stderr(&out, 78, &["cannot write"]);
}

#[test]
fn article_claims_are_reported_as_rows() {
    let rows = json(&["lab", "article", "rumor-ends", "rumor-bounded", "--quick"]);
    let names: Vec<&Value> = rows.iter().map(|row| &row["row"]).collect();
    assert_eq!(names, ["rumor-bounded", "rumor-ends"], "rows follow the order of the article");
    for row in &rows {
        let keys: Vec<&String> = row.as_object().expect("an object").keys().collect();
        assert_eq!(keys, ["about", "claim", "command", "ok", "row", "verdicts"]);
        for verdict in row["verdicts"].as_array().expect("a list") {
            let keys: Vec<&String> = verdict.as_object().expect("an object").keys().collect();
            assert_eq!(keys, ["bound", "claim", "ok", "seen"]);
            assert!(verdict["seen"].is_number() && verdict["ok"] == true, "{verdict}");
        }
    }
    let output = lab_text(&["article", "rumor-ends", "--quick"]);
    assert_contains_all(&output, &["\nrumor: a rumor ends", "bruit lab article rumor-ends"]);
    assert!(output.ends_with("\n1 of 1 claims confirmed\n"), "{output}");
    assert_exit(&bruit(&["lab", "article", "no-such-row"]), 2);
    let output = lab_text(&["article", "push-or-pull", "--quick"]);
    assert_contains_all(&output, &["with push, a node sends", "pull, it asks"]);
}

#[test]
fn papers_and_claims_take_a_seed() {
    for command in [
        &["lab", "paper", "cassandra-round", "--rounds", "2000"][..],
        &["lab", "article", "rumor-ends"],
    ] {
        let run = |options: &[&str]| bruit(&[command, options].concat());
        let (default, other) = (text(&run(&[]).stdout), text(&run(&["--seed", "2"]).stdout));
        assert_eq!(text(&run(&["--seed", "1"]).stdout), default);
        assert!(
            other.strip_prefix("seed 2\n").is_some_and(|results| results != default),
            "{other}"
        );
        let random = run(&["--seed", "random", "-o", "json"]);
        assert_eq!(
            run(&["--seed", &json_lines(&random)[0]["seed"].to_string(), "-o", "json"]).stdout,
            random.stdout
        );
    }
}

#[test]
fn papers_are_listed() {
    let papers: Vec<Value> =
        json(&["lab", "paper", "--list"]).into_iter().map(|line| line["paper"].clone()).collect();
    let state = ["cassandra-wiki", "cassandra-round", "phi", "scuttlebutt"];
    let epidemics = [
        "demers-1",
        "demers-2",
        "demers-3",
        "demers-antientropy",
        "reconcile",
        "rounds",
        "multicast",
    ];
    let overlays = [
        "demers-spatial",
        "aggregates",
        "averaging",
        "hyparview",
        "plumtree",
        "key-owners",
        "ring",
    ];
    let more =
        ["pushes-uiuc", "swim-detection", "swim-false-positives", "gupta-2001", "swim-infection"];
    let remaining = ["lifeguard", "serf-convergence", "mp1", "beat-demers", "beat-lifeguard"];
    assert_eq!(papers, [&state[..], &epidemics, &overlays, &more, &remaining].concat());
    let output = lab_text(&["paper", "--list"]);
    assert!(output.contains("scuttlebutt           Scuttlebutt under overload"), "{output}");
    assert_exit(&bruit(&["lab", "paper"]), 2);
}

#[test]
fn state_run_is_printed_round_by_round() {
    let rounds = json(&["lab", "run", "state", "--peers", "1", "-n", "6", "--seed", "2"]);
    assert!(
        rounds.iter().all(|round| round["picks"].as_array().is_some_and(|picks| picks.len() == 6)),
        "{rounds:?}"
    );
    assert_eq!(rounds.last().map(|round| &round["know"]), Some(&6.into()));
    let output = lab_text(&["run", "state", "-n", "6", "--seed", "2"]);
    assert_contains_all(&output, &["round  1:", "6 of 6 have it; ", "0>"]);
    let many = lab_text(&["run", "state", "-n", "20", "--peers", "3"]);
    assert!(many.contains("20 of 20 have it; ") && many.contains("nodes were contacted"), "{many}");
}

#[test]
fn rumor_run_is_printed_by_cycle_and_its_replay_command_reproduces_it() {
    let faults =
        ["--nodes", "50", "--loss", "5%", "--crash", "20%@3", "--cut", "2..4", "--seed", "7"];
    let rules = ["lab", "run", "rumor", "--exchange", "push", "--k", "2", "--step"];
    let args = [&rules[..], &faults].concat();
    let rows = json(&args);
    let (last, rounds) = rows.split_last().expect("lines");
    let live = |round: &Value| {
        ["susceptible", "infective", "removed"]
            .iter()
            .filter_map(|of| round[of].as_u64())
            .sum::<u64>()
    };
    assert_eq!((live(&rounds[1]), live(&rounds[2])), (50, 40));
    assert_eq!(last["cycles"], rounds.len());
    assert_eq!(
        last["residue"].as_f64(),
        rounds[rounds.len() - 1]["susceptible"].as_f64().map(|missed| missed / 40.0)
    );
    let out = bruit(&args);
    assert_exit(&out, 0);
    let output = text(&out.stdout);
    let replayed =
        output.lines().last().and_then(|line| line.strip_prefix("bruit ")).expect("a command");
    assert_eq!(
        replayed,
        last["replay"].as_str().and_then(|line| line.strip_prefix("bruit ")).expect("a command")
    );
    let replayed: Vec<&str> = replayed.split(' ').collect();
    assert_eq!(text(&bruit(&replayed).stdout), output);
    assert_eq!(cells(&output, "cycle")[2..5], ["susceptible", "infective", "removed"]);
    assert_eq!(cells(&output, "1")[2], rounds[0]["susceptible"].to_string());
    for invalid in [
        ["--k", "0"],
        ["--copies", "2"],
        ["--exchange", "up"],
        ["--crash", "half"],
        ["--cut", "8..3"],
    ] {
        assert_exit(&bruit(&[&["lab", "run", "rumor"][..], &invalid].concat()), 2);
    }
    for command in ["run", "compare"] {
        let cut_off = bruit(&["lab", command, "rumor", "--horizon", "2"]);
        assert_exit(&cut_off, 1);
        assert_contains(
            &text(&cut_off.stdout),
            "cut off after 2 cycles: the item was still spreading at the horizon",
        );
        let slow = bruit(&["lab", command, "direct-mail:burst=1", "--nodes", "1100", "-o", "json"]);
        assert_exit(&slow, 0);
        let printed = text(&slow.stdout);
        assert!(
            json_lines(&slow)[0]["residue"] == 0.0 && printed.contains("--horizon 1099 "),
            "{printed}"
        );
    }
}

#[test]
fn lab_run_supports_backup_anti_entropy_root_crash_and_churn() {
    let run = |args: &[&str]| {
        let row = json(&[&["lab", "run"][..], args, &["--nodes", "100"]].concat()).remove(0);
        assert_replays(&row);
        row
    };
    let with_anti_entropy = run(&["rumor", "--k", "1", "--sync-every", "10", "--rumor-every", "2"]);
    assert_eq!(
        (&with_anti_entropy["setup"], &with_anti_entropy["residue"]),
        (&"rumor:k=1,rumor-every=2,sync-every=10".into(), &0.0.into())
    );
    assert!(with_anti_entropy["found"].as_f64() > Some(0.0), "{with_anti_entropy}");
    for mode in ["mail", "tree:fan-out=4"] {
        let multicast = run(&["multicast", "--mode", mode, "--crash", "root@50%", "--seed", "100"]);
        assert_eq!(
            multicast,
            run(&[mode, "--crash", "root@50%", "--seed", "100"]),
            "both spellings give the same run"
        );
        assert!(
            multicast["residue"].as_f64().is_some_and(|residue| (0.1..0.8).contains(&residue)),
            "{multicast}"
        );
    }
    assert_eq!(run(&["multicast", "--mode", "gossip:k=4"])["setup"], "rumor:k=4");
    let churned = run(&["rumor", "--churn", "1%", "--horizon", "50"]);
    assert!(churned["wasted"].as_f64() > Some(0.0) && churned["cycles"] == 50, "{churned}");
    let output = lab_text(&["compare", "antientropy", "rumor", "--churn", "1%", "--horizon", "30"]);
    assert!(
        output.contains("1000 nodes, 0% of messages lost, 1% churn per cycle, seed 1\n"),
        "{output}"
    );
    assert_contains_all(&output, &["could have received", "lack the item at the end"]);
    for (invalid, message) in [
        (
            &["push-sum", "--crash", "root@50%"][..],
            "push-sum computes an average of all nodes, so no root sends an item",
        ),
        (
            &["multicast", "--mode", "events"],
            "the mode must be direct-mail, tree or gossip, not events",
        ),
        (&["multicast", "--mode", "tree:k=1"], "tree has no setting k"),
        (
            &["rumor", "--churn", "11%"],
            "expected the percentage of nodes that leave per cycle, between 0 and 10",
        ),
    ] {
        assert_stderr(&bruit(&[&["lab", "run"][..], invalid].concat()), 2, &[message]);
    }
}

/// Each standard protocol name is a subcommand of `lab run`, and its help explains the settings and
/// the reported metrics.
#[test]
fn protocol_names_are_subcommands() {
    for (word, setting) in [
        ("push", "--k"),
        ("pull", "--contacts"),
        ("push-pull", "--stop"),
        ("gossip", "--exchange"),
        ("anti-entropy", "--compare"),
    ]
    .into_iter()
    .chain([
        ("direct-mail", "--known"),
        ("tree", "--fan-out"),
        ("events", "--spread"),
        ("push-sum", "--accuracy"),
    ]) {
        let help = text(&bruit(&["lab", "run", word, "--help"]).stdout);
        assert!(
            [setting, "--loss", "residue ", "t50, t99 "].iter().all(|part| help.contains(part)),
            "{word}: {help}"
        );
        assert!(
            !help.starts_with("Usage") && !help.starts_with("The simulated environment"),
            "the first line must describe this protocol: {help}"
        );
        let output = lab_text(&["run", word, "--nodes", "20"]);
        assert!(
            cells(&output, word)[1].ends_with('%')
                && output.contains(&format!("\nbruit lab run {word} --nodes 20 ")),
            "{output}"
        );
    }
    let flag = lab_text(&["run", "tree", "--fan-out", "2", "--nodes", "20"]);
    assert_eq!(flag, lab_text(&["run", "tree:fan-out=2", "--nodes", "20"]));
}

#[test]
fn gossip_survives_the_root_crash_that_mail_and_trees_do_not() {
    let arguments = ["direct-mail", "tree", "gossip", "--crash", "root@50%", "--nodes", "200"];
    let compared = json(&[&["lab", "compare"][..], &arguments].concat());
    let swept = json(&[&["lab", "sweep", "--runs", "1"][..], &arguments].concat());
    assert_eq!(compared.len(), 3);
    for (row, residue) in compared.iter().zip([0.49..0.51, 0.49..0.51, 0.0..0.05]) {
        assert!(residue.contains(&row["residue"].as_f64().expect("a number")), "{row}");
        assert!(
            swept
                .iter()
                .any(|run| run["replay"] == row["replay"] && run["residue"] == row["residue"]),
            "{row}"
        );
        assert_replays(row);
    }
    assert!(
        compared[2]["bytes"].as_f64() > compared[1]["bytes"].as_f64(),
        "gossip pays for its redundancy"
    );
}

#[test]
fn well_known_names_point_to_their_commands() {
    for (arguments, command) in [
        (&["run", "swim"][..], "`bruit lab compare swim phi`"),
        (&["run", "SWIM", "--crash", "1"], "`bruit lab compare swim phi`"),
        (&["sweep", "cassandra"], "`bruit lab paper cassandra-wiki`"),
        (&["compare", "gossip", "plumtree"], "`bruit lab run plumtree`"),
    ] {
        assert_stderr(&bruit(&[&["lab"][..], arguments].concat()), 2, &[command]);
    }
}

#[test]
fn table_of_concepts_names_existing_commands_presets_and_files() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |path: &str| std::fs::read_to_string(root.join(path)).expect(path);
    let manual = read("docs/gossip.md");
    let presets = read("crates/simulation/commands/src/lab_page/presets.js");
    let table = manual.lines().skip_while(|line| !line.starts_with("| concept or system |"));
    let rows: Vec<&str> = table.take_while(|line| line.starts_with('|')).skip(2).collect();
    assert!(rows.len() >= 20, "only {} rows found: has the header changed?", rows.len());
    for row in rows {
        let quoted =
            |column: usize| row.split('|').nth(column).expect(row).split('`').skip(1).step_by(2);
        let files: Vec<&str> = row.split(['(', ')']).filter(|part| part.ends_with(".rs")).collect();
        assert!(quoted(2).count() > 0 && !files.is_empty(), "{row}");
        for command in quoted(2) {
            // The parser rejects unknown subcommands and flags before it reaches `--help`.
            let arguments: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
            assert_exit(&bruit(&arguments), 0);
        }
        for preset in quoted(3) {
            assert!(
                presets.contains(&format!("name: \"{}\",", preset.trim_start_matches("?preset="))),
                "{row}"
            );
        }
        for file in files {
            assert!(root.join("docs").join(file).exists(), "{row}");
        }
    }
}

#[test]
fn partial_views_survive_mass_failure() {
    for protocol in ["hyparview", "plumtree", "cyclon"] {
        let help = text(&bruit(&["lab", "run", protocol, "--help"]).stdout);
        assert!(help.to_lowercase().starts_with(protocol) && help.contains("--fail"), "{help}");
    }
    let row = &json(&[
        "lab",
        "run",
        "hyparview",
        "--nodes",
        "200",
        "--fail",
        "80",
        "--cycles",
        "3",
        "--items",
        "20",
    ])[0];
    assert!(row["live"] == 40 && row["largest_island"] == 40 && row["last"] == 1.0, "{row}");
    assert_replays(row);
}

#[test]
fn setups_are_run_and_compared_under_the_same_faults() {
    let faults = ["--nodes", "50", "--loss", "10%", "--crash", "20%@2", "--seed", "7"];
    let setups = [
        "anti-entropy:exchange=pull",
        "tree:fan-out=4,repair=ack",
        "direct-mail:known=80%",
        "gossip:k=2",
    ];
    let compared = json(&[&["lab", "compare"][..], &setups, &faults].concat());
    for (setup, row) in setups.iter().zip(&compared) {
        assert_eq!(
            json(&[&["lab", "run", setup][..], &faults].concat()),
            std::slice::from_ref(row)
        );
        assert_replays(row);
    }
    let average = lab_text(&[&["compare", "flow-updating", "push"][..], &faults].concat());
    assert_eq!(cells(&average, "missed").last(), Some(&"error"));
    let has_error = |name| cells(&average, name).last().is_some_and(|cell| cell.ends_with('%'));
    assert!(has_error("flow-updating") && !has_error("push"), "{average}");
    let table = lab_text(&[&["compare"][..], &setups, &faults].concat());
    assert_contains(&table, "50 nodes, 10% of messages lost, 20% crash after cycle 2, seed 7\n");
    assert!(setups.iter().all(|setup| cells(&table, setup)[1].ends_with('%')), "{table}");
    let complete = compared.iter().filter(|row| row["residue"] == 0.0).count();
    assert_contains(&table, &format!("\n{complete} of 4 protocols reached every live node\n"));
    assert_contains(&table, "tree:fan-out=4,repair=ack: this tree runs without a failure detector");
    for (invalid, message) in [
        (
            &["run", "humor"][..],
            "expected one of push, pull, push-pull, gossip, anti-entropy, direct-mail, tree",
        ),
        (&["run", "tree:x=1"], "tree has no setting x"),
        (&["run"], "Usage"),
        (&["compare", "swim", "tree"], "list only one kind"),
        (
            &["compare", "swim", "--cut", "1..3"],
            "--churn, --cut, --latency and --horizon apply only to protocols",
        ),
        (
            &["compare", "swim", "--crash", "20%@5"],
            "for failure detectors, --crash must be a number of nodes",
        ),
        (&["compare", "tree", "--crash", "3"], "expected a percentage of nodes and a cycle"),
        (&["compare", "tree", "--nodes", "1"], "--nodes must be from 2 to 10000000"),
    ] {
        assert_stderr(&bruit(&[&["lab"][..], invalid].concat()), 2, &[message]);
    }
}

#[test]
fn every_setting_changes_the_hash_of_a_run_with_latency() {
    let hash = |more: &[&str]| {
        let args =
            [&["lab", "run", "rumor", "--nodes", "60", "--latency", "20ms..400ms"], more].concat();
        let rows = json(&args);
        assert_eq!(rows.len(), 1);
        let (hash, replay) = (
            rows[0]["hash"].as_str().expect("a hash"),
            rows[0]["replay"].as_str().expect("a command"),
        );
        let replayed = text(&bruit(&replay.split(' ').skip(1).collect::<Vec<_>>()).stdout);
        assert!(replayed.contains(&format!("hash {hash}\n")), "{replayed}");
        hash.to_owned()
    };
    let baseline = hash(&[]);
    for more in
        [["--k", "2"], ["--loss", "9%"], ["--seed", "2"], ["--crash", "20%@2"], ["--cut", "2..5"]]
    {
        assert_ne!(baseline, hash(&more), "{more:?}");
    }
    let output = lab_text(&["run", "rumor", "--nodes", "60", "--latency", "50ms", "--step"]);
    let steps = output.lines().skip_while(|line| !line.starts_with("    0 "));
    let steps: Vec<&str> = steps.take_while(|line| !line.is_empty()).collect();
    assert!(steps.iter().all(|step| step.split_whitespace().count() == 7), "{output}");
    let last = steps[steps.len() - 1].rsplit(' ').next().expect("a hash");
    assert!(output.contains(&format!("\nhash {last}\n")), "{output}");
    assert_exit(&bruit(&["lab", "run", "rumor", "--latency", "0ms"]), 2);
}

#[test]
fn detectors_are_compared_on_the_same_crash() {
    let rows = json(&["lab", "compare", "phi", "swim", "--crash", "1", "-n", "8", "--loss", "1"]);
    assert_eq!((&rows[0]["detector"], &rows[1]["detector"]), (&"phi".into(), &"swim".into()));
    assert!(
        rows.iter().all(|row| row["all_s"].is_f64() && row["false_positives"] == 0),
        "{rows:?}"
    );
    let output = lab_text(&["compare", "swim", "-n", "8"]);
    assert!(
        output.contains("8 nodes, 0% packet loss, 1 crashed") && !output.contains("phi"),
        "{output}"
    );
    assert_exit(&bruit(&["lab", "compare", "swim", "--crash", "7", "-n", "8"]), 1);
    assert_exit(&bruit(&["lab", "compare"]), 2);
}

#[test]
fn options_without_effect_are_accepted_but_not_listed() {
    let lists_agent = |command: &[&str]| {
        text(&bruit(&[command, &["--help"]].concat()).stdout).contains("--token-file")
    };
    for command in [
        &["agent"][..],
        &["demo"],
        &["lab", "serve"],
        &["bench"],
        &["decode"],
        &["keys", "generate"],
    ] {
        assert!(!lists_agent(command), "{command:?}");
    }
    assert!(lists_agent(&["keys", "ls"]) && lists_agent(&["config", "show"]));
    for line in [
        "--agent a keys generate",
        "keys --ca-file x generate",
        "keys generate --agent a --token-file x",
    ] {
        assert!(bruit(&line.split(' ').collect::<Vec<_>>()).status.success(), "{line}");
    }
}
