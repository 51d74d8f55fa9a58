//! `GET /v1/demo/copies`: reads one key on every node, so that the page can show a write as it
//! spreads.

use super::server::AppState;
use axum::Json;
use axum::extract::State;
use bruit::{Key, Node, PeerId, Stopped};
use bruit_api::demo::{CopiesQuery, KeyCopies};
use bruit_api::state::StateValue;
use bruit_dashboard::{Watched, state_value};
use bruit_http::{JsonResult, Problem, Query};
use futures_util::future::join_all;
use std::time::Duration;
use tokio::time::timeout;

/// A node that does not respond within this time is omitted. It may have just been paused.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// Where a key is stored.
enum Scope {
    Node(String),
    Namespace(String),
}

pub(super) async fn copies(
    State(state): State<AppState>,
    Query(query): Query<CopiesQuery>,
) -> JsonResult<KeyCopies> {
    let scope = match (query.node, query.namespace) {
        (Some(node), None) => Scope::Node(node),
        (None, Some(namespace)) => Scope::Namespace(namespace),
        _ => return Err(Problem::bad_request("specify either `node` or `namespace`")),
    };
    let all = state.observer.watched_nodes();
    let reads = all.iter().filter_map(Watched::queryable).map(|node| async {
        let copy = timeout(READ_TIMEOUT, read(node, &scope, &query.key, &all)).await.ok()?.ok()?;
        Some((node.name().to_owned(), copy))
    });
    Ok(Json(KeyCopies { copies: join_all(reads).await.into_iter().flatten().collect() }))
}

/// Returns a node's copy of the key. The writer of a shared key is looked up in `all`.
async fn read(
    node: &Node,
    scope: &Scope,
    key: &str,
    all: &[Watched],
) -> Result<Option<StateValue>, Stopped> {
    Ok(match scope {
        Scope::Node(owner) => node
            .state()
            .get(owner, key)
            .await?
            .map(|value| state_value(owner, &Key::own(key), &value)),
        Scope::Namespace(namespace) => node.state().get_in(namespace, key).await?.map(|shared| {
            let writer = all
                .iter()
                .map(|watched| watched.name.as_str())
                .find(|name| PeerId::named(name) == shared.writer);
            state_value(writer.unwrap_or_default(), &Key::shared(namespace, key), &shared.value)
        }),
    })
}
