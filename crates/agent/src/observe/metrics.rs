//! `--metrics`: the latest report in the Prometheus text format.

use anyhow::{Context, Result};
use axum::Router;
use axum::http::header;
use axum::routing::get;
use bruit_daemon::{Exposition, escaped};
use bruit_http::Server;
use bruit_observe::{CassandraDetails, Details, Kind, NamedMember, Report, Status};
use std::collections::BTreeMap;
use tokio::sync::watch;

pub(super) async fn serve(address: &str, reports: watch::Receiver<Report>) -> Result<Server> {
    let page = async move || {
        (
            [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")],
            text(&reports.borrow()),
        )
    };
    let router = Router::new().route("/metrics", get(page));
    Ok(Server::at(address, router)
        .await
        .with_context(|| format!("cannot serve metrics at {address}"))?
        .0)
}

fn text(report: &Report) -> String {
    let mut page = Exposition::default();
    let nodes = report.nodes.iter().filter(|node| node.is_answering() || node.error.is_some());
    let nodes =
        nodes.map(|node| (format!("node=\"{}\"", node.address), u8::from(node.is_answering())));
    page.family(
        "observe_node_up",
        "gauge",
        "Whether the latest request to an asked node succeeded.",
        nodes,
    );
    // Before the first view the cluster is unknown, not empty.
    if let Some(age) = report.age_seconds {
        page.gauge("observe_view_age_seconds", "Time since any node answered.", age);
        write_members(&mut page, report);
        let count = |kind| report.disagreements.iter().filter(|found| found.kind == kind).count();
        let kinds = Kind::ALL.map(|kind| (format!("kind=\"{kind}\""), count(kind)));
        page.family(
            "observe_disagreements",
            "gauge",
            "Lasting differences between the views of the asked nodes.",
            kinds,
        );
    }
    page.into_text()
}

fn write_members(page: &mut Exposition, report: &Report) {
    let mut counts = BTreeMap::from(
        [Status::Alive, Status::Suspect, Status::Failed, Status::Left].map(|status| (status, 0)),
    );
    counts.extend(report.counts());
    let counts = counts.into_iter().map(|(status, count)| (format!("status=\"{status}\""), count));
    page.family("observe_members", "gauge", "Members by status.", counts);

    let label = |named: &NamedMember| format!("member=\"{}\"", escaped(&named.name));
    let decided = report
        .members
        .iter()
        .filter(|named| !matches!(named.member.status, Status::Pending | Status::Left));
    let running = decided.map(|named| (label(named), u8::from(named.member.status.is_running())));
    page.family(
        "observe_member_up",
        "gauge",
        "Whether a member that has not left is running.",
        running,
    );

    let endpoints = |value: fn(&CassandraDetails) -> Option<f64>| {
        report.members.iter().filter_map(move |named| match &named.member.details {
            Details::Cassandra(details) => {
                Some((label(named), value(details).filter(|value| value.is_finite())?))
            }
            Details::Serf(_) => None,
        })
    };
    page.family(
        "observe_member_phi",
        "gauge",
        "The suspicion level of a Cassandra endpoint.",
        endpoints(|details| details.phi),
    );
    page.family(
        "observe_member_load_bytes",
        "gauge",
        "The data size of a Cassandra endpoint.",
        endpoints(|details| details.load),
    );
}
