//! `bruit service ls`: selects instances, and adds the checks that the agent runs for them.

use super::http::{Socket, decode};
use super::service::require_support;
use super::{Failure, Reply, Request};
use crate::cli::{ServiceCommand, ServiceListOptions, ServiceSelection};
use bruit::Tags;
use bruit_api::check::{CheckStatus, LocalChecks};
use bruit_api::process::Info;
use bruit_api::service::{Instance, Instances};
use serde_json::{Value, json};

/// Returns the agent's listing, with the field `checks` if there are any to show.
pub(super) async fn list(
    socket: Socket,
    request: &Request,
    options: &ServiceListOptions,
) -> Result<Reply, Failure> {
    let mut agent = socket.into_checked_connection().await?;
    let mut select = async |request: &Request| {
        let mut value = require_support(agent.request(request).await?)?.into_body()?;
        if let Some(Value::Array(all)) = value.get_mut("instances") {
            all.retain(|one| decode(one).map_or(true, |one| is_selected(&one, options)));
        }
        Ok::<_, Failure>(value)
    };
    let mut value = select(request).await?;
    // A preference never empties a result.
    if options.selection.prefer_zone && value["instances"] == json!([]) {
        let selection = ServiceSelection { prefer_zone: false, ..options.selection.clone() };
        let options = ServiceListOptions { selection, ..options.clone() };
        value = select(&super::service::request(&ServiceCommand::Ls(options))?).await?;
    }
    let Instances { mut instances, .. } = decode(&value)?;
    let LocalChecks { mut checks } = agent.request(&Request::get("/v1/checks")).await?.decode()?;
    checks.retain(|check| options.checks || check.status != CheckStatus::Passing);
    if !checks.is_empty() && is_narrowed(options) {
        let Info { name, .. } = agent.request(&Request::get("/v1/info")).await?.decode()?;
        instances.retain(|one| one.node == name);
        checks.retain(|check| {
            instances.iter().any(|one| check.instance.as_ref().is_none_or(|id| *id == one.id))
        });
    }
    if let Value::Object(fields) = &mut value
        && (options.checks || !checks.is_empty())
    {
        fields.insert("checks".into(), json!(checks));
    }
    Ok(Reply { status: 200, value })
}

fn is_selected(instance: &Instance, options: &ServiceListOptions) -> bool {
    (options.status.is_empty()
        || options.status.iter().any(|wanted| wanted == instance.status.as_str()))
        && options.node.as_ref().is_none_or(|glob| glob.matches(&instance.node, &Tags::default()))
}

fn is_narrowed(options: &ServiceListOptions) -> bool {
    let ServiceListOptions { name, selection, status, node, .. } = options;
    name.is_some() || node.is_some() || !status.is_empty() || !selection.tags.is_empty()
}
