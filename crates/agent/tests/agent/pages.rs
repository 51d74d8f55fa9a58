//! Runs the examples in the manual and checks their output.
//!
//! * `sh` blocks are run. All blocks of a page form one script, in which no command may fail.
//! * `<!-- test COMMANDS -->` comments, on one line or several, add waits and assertions to that
//!   script, which the reader does not see. One that begins with `|` or `>` continues the command
//!   before it, as in `<!-- test | grep alive -->`.
//! * `console` blocks contain `$ COMMAND` lines and their exact output, in which a line `...`
//!   stands for omitted lines. `UPDATE_PAGES=1` replaces an outdated output with the whole new one.
//! * `toml` blocks must be valid agent settings.
//! * `sh no_run` blocks are skipped, because they install or build something or need another
//!   machine.
//!
//! [`pasted`] also types the README and the quick start into interactive shells.
//!
//! Each page has its own directory and loopback address, so that its agents are isolated from those
//! of other tests.

mod pasted;

use crate::debian::require;
use crate::repository::root;
use crate::share::low_priority;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A page takes some seconds on an idle machine. This only turns a hang into a failure.
const TIMEOUT_S: &str = "600";
/// The external programs that examples run, as `(package, program)`.
const PROGRAMS: [(&str, &str); 5] = [
    ("bind9-dnsutils", "dig"),
    ("curl", "curl"),
    ("jq", "jq"),
    ("openssl", "openssl"),
    ("python3", "python3"),
];
const LOOPBACK: &str = "127.0.0.1";
/// If this environment variable is set, the actual output of commands is written into the pages.
const UPDATE: &str = "UPDATE_PAGES";

/// Returns the code blocks with this info string, each with its first line number.
pub(crate) fn blocks<'t>(page: &'t str, info: &str) -> Vec<(usize, &'t str)> {
    between(page, &format!("\n```{info}\n"), "```")
}

/// Returns the text between each `open` and the next `close`, with the number of the line after
/// `open`.
fn between<'t>(page: &'t str, open: &str, close: &str) -> Vec<(usize, &'t str)> {
    let start = |at: usize| at + open.len();
    let block = |at: usize| page[start(at)..].split(close).next().unwrap_or_default();
    page.match_indices(open)
        .map(|(at, _)| (page[..start(at)].lines().count() + 1, block(at)))
        .collect()
}

/// Joins the `sh` blocks and the hidden commands of a page into one script.
fn script(page: &str) -> String {
    let mut parts = [blocks(page, "sh"), between(page, "<!-- test", "-->")].concat();
    parts.sort_by_key(|(line, _)| *line);
    let mut script = String::new();
    for (_, part) in parts {
        let part = part.trim();
        if part.starts_with(['|', '>']) {
            let command = script.lines().last().unwrap_or_default();
            assert!(!command.contains(" #"), "the comment of `{command}` would disable `{part}`");
            script.push(' ');
        } else {
            script.push('\n');
        }
        script.push_str(part);
    }
    script
}

/// The directory and loopback address in which a page's examples run.
struct Sandbox {
    folder: PathBuf,
    address: String,
}

impl Sandbox {
    /// Creates a sandbox. `number` must be unique among the pages of this process.
    fn new(number: u32) -> Sandbox {
        let id = std::process::id();
        // The name is short because the directory holds sockets, whose paths are limited in length.
        let folder = std::env::temp_dir().join(format!("bruit-page-{id}-{number}"));
        std::fs::create_dir_all(&folder).expect("a directory");
        Sandbox {
            folder,
            address: format!("127.{}.{}.{}", 1 + number, (id >> 8) & 0xFF, 1 + (id & 0x7F)),
        }
    }

    fn bash(&self, script: &str) -> Command {
        let binary = Path::new(env!("CARGO_BIN_EXE_bruit")).parent().expect("a directory");
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = if script.contains("bruit agent") {
            Command::new("timeout")
        } else {
            low_priority("timeout")
        };
        command.arg(TIMEOUT_S);
        command.args(["bash", "-euo", "pipefail", "-c", &script.replace(LOOPBACK, &self.address)]);
        self.confine(&mut command);
        command.env("PATH", format!("{}:{path}", binary.display())).stdin(Stdio::null());
        command
    }

    /// Makes a command work in the sandbox's directory, without the settings of the environment.
    fn confine(&self, command: &mut Command) {
        command.current_dir(&self.folder);
        for (name, _) in
            std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("BRUIT_"))
        {
            command.env_remove(name);
        }
        command.env("XDG_RUNTIME_DIR", &self.folder).env("TMPDIR", &self.folder);
    }

    /// Runs a script. Returns whether it succeeded, and its output.
    fn run(&self, script: &str) -> (bool, String) {
        self.run_group(self.bash(script).process_group(0))
    }

    /// Runs a command that leads a process group, and kills any processes that it leaves behind.
    fn run_group(&self, command: &mut Command) -> (bool, String) {
        let log = self.folder.join("log");
        let file = std::fs::File::create(&log).expect("a file");
        command.stdout(file.try_clone().expect("a file")).stderr(file);
        let mut child = command.spawn().expect("a shell");
        let succeeded = child.wait().expect("the process exits").success();
        crate::machine::kill("-KILL", -i64::from(child.id()));
        (succeeded, std::fs::read_to_string(log).expect("UTF-8 text"))
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}

/// Runs all examples of a page.
#[track_caller]
fn page(name: &str, number: u32) {
    let file = root().join(name);
    let mut text = std::fs::read_to_string(&file).expect(name);
    let sandbox = Sandbox::new(number);
    let commands = script(&text);
    let words: Vec<&str> =
        commands.split(|c: char| !c.is_ascii_alphanumeric() && c != '.').collect();
    for program in PROGRAMS.into_iter().filter(|(_, program)| words.contains(program)) {
        require(&[program]);
    }
    if !commands.is_empty() {
        let (succeeded, log) = sandbox.run(&format!("set -x\n{commands}"));
        assert!(succeeded, "{name}: a command failed or took too long:\n{log}");
    }
    for (line, settings) in blocks(&text, "toml") {
        sandbox
            .validate_settings(settings)
            .unwrap_or_else(|faults| panic!("{name}:{line}:\n{faults}"));
    }
    let consoles: Vec<(usize, String)> =
        blocks(&text, "console").into_iter().map(|(at, block)| (at, block.into())).collect();
    for (line, block) in consoles {
        let actual = sandbox.run_console(&block);
        if !is_excerpt(&block, &actual) {
            assert!(
                std::env::var_os(UPDATE).is_some(),
                "{name}:{line} has different output; {UPDATE}=1 updates the page:\n{actual}"
            );
            text = text.replace(&block, &actual);
        }
    }
    if std::env::var_os(UPDATE).is_some() {
        std::fs::write(&file, text).expect("the page");
    }
}

/// Returns whether `shown` equals `output`, apart from the lines that each `...` stands for.
fn is_excerpt(shown: &str, output: &str) -> bool {
    let Some((start, rest)) = shown.split_once("\n...\n") else { return shown == output };
    let omitted = output.strip_prefix(start).and_then(|output| output.strip_prefix('\n'));
    omitted.is_some_and(|omitted| {
        omitted.match_indices('\n').any(|(end, _)| is_excerpt(rest, &omitted[end + 1..]))
    })
}

#[test]
fn an_excerpt_omits_only_whole_lines() {
    let output = "a\nb\nc\nd\n";
    for shown in [output, "a\n...\nd\n", "a\n...\n", "a\n...\nc\n...\n"] {
        assert!(is_excerpt(shown, output), "{shown}");
    }
    for shown in ["a\nb\n", "b\n...\n", "a\n...\nc\n", "a\n...\nb\nc\nd\n"] {
        assert!(!is_excerpt(shown, output), "{shown}");
    }
}

impl Sandbox {
    /// Validates the settings with `bruit config validate`, after pointing their key file at a
    /// generated key.
    fn validate_settings(&self, settings: &str) -> Result<(), String> {
        const KEY: &str = "/etc/bruit/cluster.key";
        let key = self.folder.join("page.key");
        std::fs::write(
            self.folder.join("page.toml"),
            settings.replace(KEY, &key.to_string_lossy()),
        )
        .expect("a file");
        let (succeeded, faults) = self.run(
            "rm -f page.key; bruit keys generate --out page.key; bruit config validate -c \
             page.toml",
        );
        if succeeded { Ok(()) } else { Err(faults) }
    }

    /// Runs the commands of a `console` block and returns the block with their current output.
    fn run_console(&self, block: &str) -> String {
        let commands = block.lines().filter_map(|line| line.strip_prefix("$ "));
        commands
            .map(|command| {
                let out = self.bash(command).output().expect("bash");
                let print = String::from_utf8_lossy(&out.stdout).into_owned()
                    + &String::from_utf8_lossy(&out.stderr);
                format!(
                    "$ {command}\n{}",
                    print.lines().map(|line| format!("{}\n", line.trim_end())).collect::<String>()
                )
            })
            .collect()
    }
}

/// Defines one test per page, so that the pages run in parallel. A page with a reason in
/// parentheses is ignored by default.
macro_rules! pages {
    ($($test:ident $name:literal $number:literal $(($needs:literal))?)*) => {
        const PAGES: &[&str] = &[$($name),*];
        $(#[test] $(#[ignore = $needs])? fn $test() { page($name, $number); })*
    };
}

pages! {
    readme "README.md" 1
    quick_start "docs/quick-start.md" 14 ("needs dig and python3")
    gossip "docs/gossip.md" 2
    recovery "docs/recovery.md" 3
    operations "docs/operations.md" 26
    settings "docs/reference/settings.md" 4
    events "docs/events.md" 5
    handlers "docs/handlers.md" 21
    queries "docs/queries.md" 17 ("needs curl")
    endpoint_state "docs/endpoint-state.md" 6
    aggregates "docs/aggregates.md" 10 ("needs curl")
    counters "docs/counters.md" 40 ("needs curl")
    database "docs/database.md" 11 ("needs curl and jq")
    overlay "docs/overlay.md" 12
    ring "docs/ring.md" 13 ("needs curl")
    watch "docs/watch.md" 20
    services "docs/services.md" 23 ("needs dig, curl and python3")
    checks "docs/checks.md" 30 ("needs curl and python3")
    consul "docs/consul.md" 28 ("needs curl and jq")
    dns "docs/dns.md" 24 ("needs dig")
    http_api "docs/reference/http-api.md" 7 ("needs curl")
    access "docs/access.md" 25 ("needs curl and openssl")
    sites "docs/sites.md" 32 ("needs openssl")
    simulator "docs/reference/simulator.md" 8
    invariants "crates/simulation/checker/INVARIANTS.md" 16
    wire "docs/internals/wire.md" 18
    reproductions "docs/internals/reproductions.md" 9
}

#[test]
fn every_page_with_examples_is_run() {
    let pages = ["docs", "docs/reference", "docs/internals"].into_iter().flat_map(|folder| {
        let entries = std::fs::read_dir(root().join(folder)).expect(folder);
        entries.filter_map(move |it| Some(format!("{folder}/{}", it.ok()?.file_name().to_str()?)))
    });
    for name in pages.filter(|name| name.ends_with(".md")).chain(["README.md".to_owned()]) {
        let text = std::fs::read_to_string(root().join(&name)).expect("a page");
        let runs = ["sh", "console", "toml"].iter().any(|info| !blocks(&text, info).is_empty());
        assert!(!runs || PAGES.contains(&name.as_str()), "{name} is not run: add it to `pages!`");
    }
}

#[test]
fn every_command_in_the_readmes_table_succeeds_and_fits_a_terminal() {
    const COLUMNS: usize = 80;
    let readme = std::fs::read_to_string(root().join("README.md")).expect("the README");
    let commands = between(&readme, "| `bruit ", "`");
    assert!(commands.len() >= 10, "{commands:?}");
    let sandbox = Sandbox::new(31);
    for (_, command) in commands {
        // A dumb terminal gets no progress bars.
        let (succeeded, log) = sandbox.run(&format!(
            "TERM=dumb SHELL=$BASH script -qec 'stty cols {COLUMNS}; bruit {command}' /dev/null"
        ));
        assert!(succeeded, "bruit {command}:\n{log}");
        let fits = log.lines().all(|line| line.chars().count() <= COLUMNS);
        assert!(fits, "bruit {command} needs more than {COLUMNS} columns:\n{log}");
    }
}

#[test]
fn hidden_commands_run_in_page_order() {
    let page =
        "\n<!-- test a -->\n```sh\nb\n```\n<!-- test\n| c\nd\n-->\n<!-- e -->\n```sh\nf\n```";
    assert_eq!(script(page), "\na\nb | c\nd\nf");
}

#[test]
#[should_panic(expected = "would disable")]
fn assertion_behind_a_comment_is_rejected() {
    script("\n```sh\nbruit members # all\n```\n<!-- test | grep alive -->\n");
}
