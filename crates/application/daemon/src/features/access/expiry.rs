//! The dates of the TLS certificate. They concern only the clients of `--http`, so they never stop
//! a start or a reload.

use crate::agent::Agent;
use bruit_http::Certificate;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use tokio::time::sleep;
use tracing::warn;

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The longest notice of an expiry. A short-lived certificate gets a quarter of its lifetime, since
/// automatic renewals come sooner.
const NOTICE: Duration = DAY.saturating_mul(14);
/// How often a running agent looks at the dates.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Something that is wrong with the dates of one certificate of the chain.
pub(super) struct Finding {
    pub(super) message: String,
    pub(super) remedy: &'static str,
    /// Whether every client refuses the chain now.
    pub(super) is_fatal: bool,
}

/// Examines the agent's own certificate, and then its intermediates.
pub(super) fn findings(certificate: &Certificate, now: SystemTime) -> Vec<Finding> {
    let own = examine("the certificate", certificate.validity(), now);
    let intermediates =
        certificate.intermediates().iter().enumerate().filter_map(|(index, intermediate)| {
            let finding = examine(
                &format!("the intermediate certificate {:?}", intermediate.subject),
                &intermediate.validity,
                now,
            )?;
            // No client can do without the direct issuer. A later certificate may be a cross-signed
            // root.
            let remedy = "clients that trust no CA before it need it: replace it, or remove it if \
                          it is a cross-signed root";
            Some(if index == 0 { finding } else { Finding { remedy, is_fatal: false, ..finding } })
        });
    own.into_iter().chain(intermediates).collect()
}

/// Returns the first finding for which clients refuse the chain.
pub(super) fn refusal(certificate: &Certificate) -> Option<Finding> {
    findings(certificate, SystemTime::now()).into_iter().find(|finding| finding.is_fatal)
}

fn examine(
    subject: &str,
    validity: &RangeInclusive<SystemTime>,
    now: SystemTime,
) -> Option<Finding> {
    let start = humantime::format_rfc3339_seconds(*validity.start());
    let end = humantime::format_rfc3339_seconds(*validity.end());
    if now < *validity.start() {
        let remedy = "clients refuse it until then; check this machine's clock";
        return Some(Finding {
            message: format!("{subject} is not valid until {start}"),
            remedy,
            is_fatal: true,
        });
    }
    let Ok(remaining) = validity.end().duration_since(now) else {
        let remedy = "clients refuse it: renew it and reload, or check this machine's clock";
        return Some(Finding {
            message: format!("{subject} expired at {end}"),
            remedy,
            is_fatal: true,
        });
    };
    let lifetime = validity.end().duration_since(*validity.start()).unwrap_or_default();
    let is_due = remaining < NOTICE.min(lifetime / 4);
    is_due.then(|| Finding {
        message: format!("{subject} expires at {end}"),
        remedy: "renew it and reload",
        is_fatal: false,
    })
}

/// Logs each finding when it arises, and then daily.
pub(super) async fn log_findings(agent: Arc<Agent>) {
    let current = || {
        agent
            .http
            .certificate
            .borrow()
            .iter()
            .flat_map(|it| findings(it, SystemTime::now()))
            .collect::<Vec<_>>()
    };
    let messages = |findings: Vec<Finding>| {
        findings.into_iter().map(|finding| finding.message).collect::<Vec<_>>()
    };
    // The start has logged these among the warnings about the settings.
    let mut logged = messages(current());
    for round in 1.. {
        sleep(CHECK_INTERVAL).await;
        let is_reminder = round % (DAY.as_secs() / CHECK_INTERVAL.as_secs()) == 0;
        let found = current();
        for Finding { message, remedy, .. } in
            found.iter().filter(|finding| is_reminder || !logged.contains(&finding.message))
        {
            warn!(target: "bruit::agent::tls", help = remedy, "{message}");
        }
        logged = messages(found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    #[test]
    fn notice_is_two_weeks_or_a_quarter_of_the_lifetime() {
        let day = |number: u32| UNIX_EPOCH + DAY * number;
        for (last, today, is_fatal) in [
            (100, 9, Some(true)),
            (100, 85, None),
            (100, 87, Some(false)),
            (100, 101, Some(true)),
            (18, 15, None),
            (18, 17, Some(false)),
        ] {
            let finding = examine("it", &(day(10)..=day(last)), day(today));
            assert_eq!(finding.map(|finding| finding.is_fatal), is_fatal, "{last} {today}");
        }
    }
}
