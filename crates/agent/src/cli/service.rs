//! The arguments of `bruit service`.

use bruit::service::Service;
use clap::{ArgGroup, Args, Subcommand, value_parser};
use std::time::Duration;

const CHECK: &str = "Check";

const EXAMPLES: &str = "\
Examples:
  bruit service add web --port 8080 --tag version=2 --check-http http://127.0.0.1:8080/health
  bruit service add db --port 5432 --check-tcp 127.0.0.1:5432 --interval 5s
  bruit service add worker --port 9000 --check-ttl 10s";

/// The subcommands of `bruit service`.
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// Register a service on this agent, or replace its registration.
    ///
    /// With a check, the instance is failing until the first pass. The check must target an address of this node. The
    /// registration survives a restart if the agent has a data directory. Exits 7 if the agent's settings define the service.
    Add(Box<AddOptions>),
    /// Remove a service from this agent.
    ///
    /// Exits 6 if the agent has no such service, and 7 if its settings define it.
    Rm(ServiceName),
    /// List the instances in the cluster, and why any is failing.
    ///
    /// Exits 1 if the agent has not synced with the cluster, and 6 if the named service has no instances.
    Ls {
        /// Show only this service.
        #[arg(value_parser = service_name)]
        name: Option<String>,
    },
    /// Take this agent's instance out of service.
    ///
    /// The instance stays registered and checked, but is draining until `bruit service resume`.
    Drain(ServiceName),
    /// End the drain of this agent's instance.
    Resume(ServiceName),
    /// Report that a service with a TTL check works.
    ///
    /// The instance is passing for one TTL. Exits 7 if the service has no TTL check.
    Pass(ServiceName),
    /// Report that a service with a TTL check has failed.
    ///
    /// The instance is failing until the next `bruit service pass`. Exits 7 if the service has no TTL check.
    Fail {
        #[command(flatten)]
        service: ServiceName,
        /// A short cause, which `bruit service ls` shows on all agents.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

#[derive(Args, Debug)]
pub(crate) struct ServiceName {
    /// The name of the service: up to 63 letters, digits and hyphens.
    #[arg(value_parser = service_name)]
    pub(crate) name: String,
}

#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES, group(ArgGroup::new("check").args(["check_http", "check_tcp", "check_ttl"])))]
pub(crate) struct AddOptions {
    #[command(flatten)]
    pub(crate) service: ServiceName,
    /// The port on which the instance listens.
    #[arg(long, value_parser = value_parser!(u16).range(1..))]
    pub(crate) port: u16,
    /// A tag of the instance. Can be repeated.
    #[arg(long = "tag", value_name = "K=V", value_parser = tag)]
    pub(crate) tags: Vec<(String, String)>,
    /// Pass if a GET of this http or https URL returns a 2xx status. Redirects are not followed.
    #[arg(long, help_heading = CHECK, value_name = "URL")]
    pub(crate) check_http: Option<String>,
    /// Pass if this address accepts a TCP connection.
    #[arg(long, help_heading = CHECK, value_name = "HOST:PORT")]
    pub(crate) check_tcp: Option<String>,
    /// Pass for this long after each `bruit service pass`.
    #[arg(long, help_heading = CHECK, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) check_ttl: Option<Duration>,
    /// The time between HTTP or TCP checks [default: 2s]
    #[arg(long, help_heading = CHECK, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) interval: Option<Duration>,
    /// The time limit of an HTTP or TCP check [default: 2s]
    #[arg(long, help_heading = CHECK, value_name = "TIME", value_parser = humantime::parse_duration)]
    pub(crate) timeout: Option<Duration>,
    /// The consecutive passes after which an instance that has failed is passing again [default: 2]
    #[arg(long, help_heading = CHECK, value_name = "N")]
    pub(crate) success_threshold: Option<u32>,
    /// The consecutive failures after which a passing instance is failing [default: 2]
    #[arg(long, help_heading = CHECK, value_name = "N")]
    pub(crate) failure_threshold: Option<u32>,
    /// Accept any certificate in an https check.
    #[arg(long, help_heading = CHECK)]
    pub(crate) tls_skip_verify: bool,
}

/// Validates the name of a service, and returns it in lower case.
pub(super) fn service_name(text: &str) -> Result<String, String> {
    Service::new(text, 1).map(|service| service.name().into()).map_err(|error| error.to_string())
}

fn tag(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or("expected key=value")?;
    Ok((key.into(), value.into()))
}
