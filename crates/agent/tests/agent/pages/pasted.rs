//! Types the pages that a newcomer reads first into interactive shells. Unlike a script, such a
//! shell expands `!`, and zsh takes `#` for an argument.

use super::{LOOPBACK, Sandbox, TIMEOUT_S, blocks, root};
use crate::debian::require;
use std::fs::{self, File};
use std::process::Command;

const PAGES: [&str; 2] = ["README.md", "docs/quick-start.md"];
/// Stands in for cargo. It provides the binary where the demo's build does, and refuses any command
/// that would need another build of it.
const CARGO: &str = r#"cargo() {
    case "$*" in
    build | "run -- demo" | "run -- lab serve")
        mkdir -p target/debug && ln -sf "$BUILT" target/debug/bruit ;;
    "test --workspace --all-features") ;;
    *) return 1 ;;
    esac
}"#;

/// Returns all commands of a page in order, including those that are marked `no_run`.
fn commands(page: &str) -> String {
    let text = fs::read_to_string(root().join(page)).expect(page);
    let mut all = [blocks(&text, "sh"), blocks(&text, "sh no_run")].concat();
    all.sort_unstable();
    all.into_iter().map(|(_, block)| block).collect()
}

fn assert_pages_work(shell: &[&str], first_sandbox: u32) {
    require(&[("bind9-dnsutils", "dig"), ("python3", "python3")]);
    for (number, page) in (first_sandbox..).zip(PAGES) {
        let sandbox = Sandbox::new(number);
        let input = sandbox.folder.join("input");
        let commands = commands(page).replace(LOOPBACK, &sandbox.address);
        fs::write(&input, format!("{CARGO}\nset -e +m\n{commands}touch \"$HOME/done\"\n")).unwrap();
        // A session of its own keeps the shell away from the terminal of the tests.
        let mut command = Command::new("setsid");
        command.args(["timeout", "--signal=KILL", TIMEOUT_S]).args(shell).arg("-i");
        command.env("HOME", &sandbox.folder).env("BUILT", env!("CARGO_BIN_EXE_bruit"));
        sandbox.confine(&mut command);
        let (_, log) = sandbox.run_group(command.stdin(File::open(input).unwrap()));
        assert!(sandbox.folder.join("done").exists(), "{page} fails in {shell:?}:\n{log}");
        // An interactive shell skips a line that it cannot parse or expand.
        let has_skipped = ["parse error", "syntax error", "event not found", "no matches found"]
            .iter()
            .any(|error| log.contains(error));
        assert!(!has_skipped, "{shell:?} rejects a line of {page}:\n{log}");
    }
}

#[test]
fn explanations_are_in_the_prose() {
    // The deployment needs systemd, so `contrib/procedures` runs it.
    for page in PAGES.into_iter().chain(["docs/deploy.md"]) {
        for line in commands(page).lines() {
            let has_comment = line.split_whitespace().any(|word| word.starts_with('#'));
            assert!(!has_comment, "{page}: zsh would take the comment for arguments: {line}");
        }
    }
}

#[test]
#[ignore = "needs dig and python3"]
fn first_pages_work_in_bash() {
    assert_pages_work(&["bash", "--norc"], 100);
}

#[test]
#[ignore = "needs zsh, dig and python3"]
fn first_pages_work_in_zsh() {
    require(&[("zsh", "zsh")]);
    assert_pages_work(&["zsh", "--no-rcs"], 110);
}
