//! The `bruit` command: the agent, its client commands, the demo, the benchmarks and the simulator.

#[macro_use]
extern crate bruit_terminal;

mod cli;
mod client;
mod config;
mod decode;
mod generated;
mod keys;
mod observe;
mod reaper;
mod tokens;
#[cfg(any(test, not(feature = "lab")))]
mod without_lab;

use bruit::KeyFileError;
use bruit_daemon::Exit;
use bruit_daemon::settings::AgentOptions;
use bruit_observe::cassandra::BindError;
use bruit_terminal::{exit, files, output, signals, text};
use cli::{Client, Command, Config, Keys};
use std::io::Write;
use std::process::ExitCode;

/// Parses the command line, runs the command and returns its exit code.
pub fn run() -> ExitCode {
    if client::supervisor::is_requested() {
        return client::supervisor::run();
    }
    let cli = cli::parse();
    // The agent has handlers of its own from its start.
    if !matches!(cli.command, Command::Agent(_))
        && let Err(error) = signals::exit_by_default()
    {
        eprintln!("bruit: cannot handle signals: {error}");
        return ExitCode::FAILURE;
    }
    let lines = cli.output.lines();
    client::credentials::configure(cli.credentials);
    let done = match cli.command {
        Command::Agent(options) => run_agent(*options),
        Command::Client(command) => client::run(&command, cli.agent, cli.output),
        Command::Kv(command) => client::kv(&command, cli.agent, cli.output),
        Command::Counter(command) => client::counter::run(&command, cli.agent, lines),
        Command::Query(command) => client::query(&command, cli.agent, lines),
        Command::Wait(options) => client::wait(&options, cli.agent, lines),
        Command::Watch(command) => client::watch(&command, cli.agent),
        Command::Config(Config::Validate(options)) => {
            config::validate(&options, cli.agent.as_deref(), lines)
        }
        // If any settings are given, show those instead of the running agent's.
        Command::Config(Config::Show { origin, options })
            if cli.agent.is_some() && *options == AgentOptions::default() =>
        {
            client::run(&Client::Config { origin }, cli.agent, cli.output)
        }
        Command::Config(Config::Show { origin, options }) => config::show(&options, origin, lines),
        Command::Keys(Keys::Generate { out }) => keys::generate(out.as_deref(), lines),
        Command::Keys(Keys::Ls { file: Some(file), .. }) => keys::list(&file, lines),
        Command::Keys(Keys::Ls { cluster: true, .. }) => {
            client::cluster_keys(cli.agent, cli.output)
        }
        Command::Keys(Keys::Rotate(options)) => client::rotate(&options, cli.agent, lines),
        Command::Keys(Keys::Ls { file: None, .. }) => {
            client::run(&Client::Keys, cli.agent, cli.output)
        }
        Command::Tokens(command) => tokens::run(command, lines),
        Command::Handle(options) => client::handle(&options, cli.agent, lines),
        Command::Observe(options) => observe::run(&options, lines),
        Command::Decode(options) => decode::run(&options, lines),
        Command::Simulation(command) => command.run(lines),
        Command::Version => {
            generated::version(lines);
            Ok(ExitCode::SUCCESS)
        }
        Command::Completion { shell } => {
            generated::completion(shell, lines);
            Ok(ExitCode::SUCCESS)
        }
        Command::Man { dir } => generated::manual(dir.as_deref(), lines),
    };
    output::checked(std::io::stdout().flush());
    done.unwrap_or_else(|error| {
        eprintln!("bruit: {error:#}");
        exit_code(&error)
    })
}

fn run_agent(options: AgentOptions) -> anyhow::Result<ExitCode> {
    reaper::start_if_init()?;
    Ok(match bruit_daemon::run(options, output::colours(&std::io::stderr()))? {
        Exit::Stopped => ExitCode::SUCCESS,
        Exit::Failed => ExitCode::FAILURE,
        Exit::BadConfig => exit::BAD_CONFIG.into(),
    })
}

/// Returns the exit code for a command that failed with `error`.
fn exit_code(error: &anyhow::Error) -> ExitCode {
    let is_tls_file = matches!(error.downcast_ref(), Some(BindError::TlsFile { .. }));
    if error.is::<files::UnusableFile>() || error.is::<KeyFileError>() || is_tls_file {
        exit::BAD_CONFIG.into()
    } else {
        ExitCode::FAILURE
    }
}

/// Shows in the test report that `tests/agent` is left out on this platform.
#[cfg(not(target_os = "linux"))]
#[test]
#[ignore = "needs Linux"]
fn end_to_end_tests() {
    panic!("the end-to-end tests need Linux");
}
