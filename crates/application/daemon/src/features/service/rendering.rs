//! Keeps the listings of a large catalog from stalling the agent's thread.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// So many instances take at most 15 ms, in the largest format.
const MAX_INLINE_INSTANCES: usize = 1_000;

/// A rendering continues if its client disconnects, so the response budget does not limit them.
static TURN: Semaphore = Semaphore::const_new(1);

/// Builds a response that reads `instances` instances, on another thread if they are many.
pub(crate) async fn render<T: IntoResponse>(
    instances: usize,
    build: impl FnOnce() -> T + Send + 'static,
) -> Response {
    if instances <= MAX_INLINE_INSTANCES {
        return build().into_response();
    }
    let turn = TURN.acquire().await;
    let rendering = spawn_blocking(move || {
        let _turn = turn;
        build().into_response()
    });
    rendering.await.unwrap_or_else(|_| StatusCode::INTERNAL_SERVER_ERROR.into_response())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    #[tokio::test]
    async fn only_a_large_listing_leaves_the_thread() {
        let agent = thread::current().id();
        let status = move || {
            if thread::current().id() == agent { StatusCode::OK } else { StatusCode::ACCEPTED }
        };
        assert_eq!(render(MAX_INLINE_INSTANCES, status).await.status(), StatusCode::OK);
        assert_eq!(render(MAX_INLINE_INSTANCES + 1, status).await.status(), StatusCode::ACCEPTED);
    }
}
