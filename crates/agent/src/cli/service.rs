//! The arguments of `bruit service`.

use super::wait::positive_duration;
use bruit::Filter;
use bruit::service::Service;
use bruit_api::service::Secret;
use clap::builder::NonEmptyStringValueParser as NonEmpty;
use clap::{Args, Subcommand, value_parser};
use std::ffi::OsString;
use std::time::Duration;

const CHECK: &str = "Check";

const EXAMPLES: &str = "\
Examples:
  bruit service add web --port 8080 --tag version=2 --check-http \
                        http://127.0.0.1:8080/health
  bruit service add web --id web-2 --address 10.1.0.7 --port 8080 --weight 5 --tag canary
  bruit service add db --port 5432 --check-tcp 127.0.0.1:5432 --interval 5s
  bruit service add worker --port 9000 --check-ttl 10s";

/// The subcommands of `bruit service`.
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Register an instance of a service on this agent, or replace the one with the same id.
    ///
    /// With checks, the instance is failing until all have passed. They must target this node, or a
    /// network in the setting check_networks. The registration survives a restart if the agent has
    /// a data directory. Exits 7 if the agent's settings define the instance.
    Add(Box<AddOptions>),
    /// Remove an instance from this agent.
    ///
    /// Exits 6 if the agent has no such instance, and 7 if its settings define it.
    Rm(InstanceId),
    /// List the instances in the cluster, and why any is failing.
    ///
    /// Below the table, each check of this agent that is not passing is shown with its target, the
    /// time of its last change and the start of its output. Exits 1 if the agent has not synced
    /// with the cluster, and 6 if the named service has no selected instances.
    Ls(ServiceListOptions),
    /// Take an instance of this agent, or the whole node, out of service.
    ///
    /// The instance stays registered and checked, but is draining until `bruit service resume`.
    Drain(DrainTarget),
    /// End the drain of an instance of this agent, or of the whole node.
    Resume(DrainTarget),
    /// Report that an instance with a TTL check works.
    ///
    /// The check passes for one TTL. Exits 7 if the instance has no TTL check, and 5 if the report
    /// is applied but not saved.
    Pass(ReportTarget),
    /// Report that an instance with a TTL check has failed.
    ///
    /// The instance is failing until the next `bruit service pass`. Exits 7 if it has no TTL check,
    /// and 5 if the report is applied but not saved.
    Fail {
        #[command(flatten)]
        target: ReportTarget,
        /// A short cause, which `bruit service ls` shows on all agents.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
    /// Run a script periodically, and report its exit code and output to a TTL check.
    ///
    /// Exit code 0 passes, 1 is a warning, and any other fails. The output stays on this agent.
    /// Exits 6 if the first report finds no such instance or check, and 7 if it finds no TTL check.
    Check(ScriptOptions),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct ServiceListOptions {
    /// Show only this service.
    #[arg(value_parser = service_name)]
    pub(crate) name: Option<String>,
    #[command(flatten)]
    pub(crate) selection: ServiceSelection,
    /// Only instances with this status, or with one of several that commas separate.
    #[arg(
        long,
        value_delimiter = ',',
        value_parser = ["passing", "warning", "failing", "draining", "dead"]
    )]
    pub(crate) status: Vec<String>,
    /// Only instances on nodes whose name matches. `*` matches any text, `?` one character.
    #[arg(long, value_name = "GLOB", value_parser = node_filter)]
    pub(crate) node: Option<Filter>,
    /// Also show this agent's passing checks, and all the output that it keeps.
    #[arg(long)]
    pub(crate) checks: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ScriptOptions {
    /// The id of the instance. Omit it for a check of the node.
    #[arg(value_parser = NonEmpty::new(), required_unless_present = "check")]
    pub(crate) id: Option<String>,
    /// The id of one TTL check, or its number if it has none. By default, the reports apply to all
    /// that the instance has.
    #[arg(long, value_name = "ID", value_parser = NonEmpty::new())]
    pub(crate) check: Option<String>,
    /// The time from the start of one run to the next [default: a third of the TTL, at most 10s]
    #[arg(long, value_name = "TIME", value_parser = positive_duration)]
    pub(crate) interval: Option<Duration>,
    /// End a run, with its descendants, after this long. The check then fails.
    #[arg(long, value_name = "TIME", default_value = "30s", value_parser = positive_duration)]
    pub(crate) timeout: Duration,
    /// Take exit code 1 as a failure, as programs such as test and grep mean it.
    #[arg(long)]
    pub(crate) no_warning: bool,
    /// The program and its arguments. No shell is involved.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    pub(crate) command: Vec<OsString>,
}

#[derive(Args, Debug)]
pub(crate) struct InstanceId {
    /// The id of the instance, which by default is the name of its service.
    #[arg(value_parser = NonEmpty::new())]
    pub(crate) id: String,
}

#[derive(Args, Debug)]
pub(crate) struct DrainTarget {
    /// The id of the instance, which by default is the name of its service.
    #[arg(value_parser = NonEmpty::new(), required_unless_present = "all", conflicts_with = "all")]
    pub(crate) id: Option<String>,
    /// The whole node, including instances that are registered later. The drains of single
    /// instances are kept apart.
    #[arg(long)]
    all: bool,
}

#[derive(Args, Debug)]
pub(crate) struct ReportTarget {
    /// The id of the instance, which by default is the name of its service. Omit it for a check of
    /// the node.
    #[arg(value_parser = NonEmpty::new(), required_unless_present = "check")]
    pub(crate) id: Option<String>,
    /// The id of one TTL check, or its number if it has none. By default, the report applies to all
    /// that the instance has.
    #[arg(long, value_name = "ID")]
    pub(crate) check: Option<String>,
}

/// Which instances of a service a command reads.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct ServiceSelection {
    /// Only instances with this tag. Can be repeated, and all must match.
    #[arg(long = "tag", value_name = "WORD|K=V", value_parser = NonEmpty::new())]
    pub(crate) tags: Vec<String>,
    /// Only instances whose node has this agent's tag `zone`, as long as one of them is passing.
    #[arg(long)]
    pub(crate) prefer_zone: bool,
    /// Accept any name, as `bruit service add --verbatim` does.
    #[arg(long)]
    pub(crate) verbatim: bool,
}

#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct AddOptions {
    /// The name of the service: up to 63 letters, digits, hyphens, underscores and dots.
    #[arg(value_parser = service_name)]
    pub(crate) name: String,
    /// The port on which the instance listens.
    #[arg(long, value_parser = value_parser!(u16).range(1..), required_unless_present = "verbatim")]
    pub(crate) port: Option<u16>,
    /// Accept any name, id, address and metadata, and no port, and keep the tags exactly as given.
    #[arg(long)]
    pub(crate) verbatim: bool,
    /// The id, which tells the instances of this node apart [default: the name]
    #[arg(long)]
    pub(crate) id: Option<String>,
    /// The IP address or host name of the instance [default: the node's addresses]
    #[arg(long, value_name = "HOST")]
    pub(crate) address: Option<String>,
    /// The instance's share of the requests, relative to those of the others [default: 1]
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    pub(crate) weight: Option<u16>,
    /// The weight while a check reports a warning [default: 1]
    #[arg(long, value_name = "N")]
    pub(crate) warning_weight: Option<u16>,
    /// A tag, by which clients can select the instance. Can be repeated.
    #[arg(long = "tag", value_name = "WORD|K=V")]
    pub(crate) tags: Vec<String>,
    /// Metadata, which clients can read but not select by. Can be repeated.
    #[arg(long, value_name = "K=V")]
    pub(crate) meta: Vec<String>,
    /// Pass if this http or https URL returns a 2xx status. Up to 32 checks can be given.
    #[arg(long, help_heading = CHECK, value_name = "URL")]
    pub(crate) check_http: Vec<String>,
    /// Pass if the gRPC health service at this address answers SERVING.
    #[arg(long, help_heading = CHECK, value_name = "HOST:PORT[/SERVICE]")]
    pub(crate) check_grpc: Vec<String>,
    /// Pass if this address accepts a TCP connection.
    #[arg(long, help_heading = CHECK, value_name = "HOST:PORT")]
    pub(crate) check_tcp: Vec<String>,
    /// Pass for this long after each `bruit service pass`.
    #[arg(
        long,
        help_heading = CHECK,
        value_name = "TIME",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) check_ttl: Option<Duration>,
    /// The time between two runs of a check [default: 2s]
    #[arg(
        long,
        help_heading = CHECK,
        value_name = "TIME",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) interval: Option<Duration>,
    /// The time limit of a run [default: 2s]
    #[arg(
        long,
        help_heading = CHECK,
        value_name = "TIME",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) timeout: Option<Duration>,
    /// The consecutive passes after which an instance that has failed is passing again [default: 2]
    #[arg(long, help_heading = CHECK, value_name = "N")]
    pub(crate) success_threshold: Option<u32>,
    /// The consecutive failures after which a passing instance is failing [default: 2]
    #[arg(long, help_heading = CHECK, value_name = "N")]
    pub(crate) failure_threshold: Option<u32>,
    /// The consecutive failures after which a passing instance has a warning.
    #[arg(long, help_heading = CHECK, value_name = "N")]
    pub(crate) warning_threshold: Option<u32>,
    /// Use TLS in a gRPC or TCP check.
    #[arg(long, help_heading = CHECK)]
    pub(crate) tls: bool,
    /// Accept any certificate in a check with TLS.
    #[arg(long, help_heading = CHECK)]
    pub(crate) tls_skip_verify: bool,
    /// The name that a check with TLS sends, and expects in the certificate [default: the host of
    /// the target]
    #[arg(long, help_heading = CHECK, value_name = "NAME")]
    pub(crate) tls_server_name: Option<String>,
    /// The method of an HTTP check [default: GET]
    #[arg(long, help_heading = CHECK)]
    pub(crate) method: Option<String>,
    /// A header of an HTTP check, or a file with one on each line, which keeps credentials out of
    /// the process list. Can be repeated.
    #[arg(
        long = "header",
        help_heading = CHECK,
        value_name = "'NAME: VALUE'|@FILE",
        value_parser = secret
    )]
    pub(crate) headers: Vec<Secret>,
    /// The body of an HTTP check's request, or a text file that holds it.
    #[arg(long, help_heading = CHECK, value_name = "TEXT|@FILE", value_parser = secret)]
    pub(crate) body: Option<Secret>,
    /// Follow up to nine redirects in an HTTP check. Otherwise a redirect is a failure.
    #[arg(long, help_heading = CHECK)]
    pub(crate) follow_redirects: bool,
    /// Take the HTTP status 429 as a warning instead of a failure.
    #[arg(long, help_heading = CHECK)]
    pub(crate) warn_on_429: bool,
    /// Remove the instance once it has been failing for this long.
    #[arg(
        long,
        help_heading = CHECK,
        value_name = "TIME",
        value_parser = bruit_api::duration::parse
    )]
    pub(crate) remove_after: Option<Duration>,
}

/// Checks that some service can have this name, and returns it in lower case.
pub(super) fn service_name(text: &str) -> Result<String, String> {
    Service::verbatim(text, "-", 0)
        .map(|service| service.name().into())
        .map_err(|error| error.to_string())
}

fn node_filter(glob: &str) -> Result<Filter, String> {
    Filter::default().node(glob).map_err(|error| error.to_string())
}

/// Accepts any text, because an error here would quote it.
fn secret(text: &str) -> Result<Secret, String> {
    Ok(Secret(text.into()))
}
