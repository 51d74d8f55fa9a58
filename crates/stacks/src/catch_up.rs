//! Reconciles the protocols over streams with a peer that has answered a probe only over TCP.
//!
//! This covers endpoint state, user events and the history. The key-value store has its own
//! tunnels.

use crate::stack::{Cx, Protocols};
use bruit_swim::Unreachable;

/// Acts after a probe whose datagrams have failed, and again if that has caused a sync of members.
pub(crate) fn advance(protocols: &mut Protocols, cx: Cx<'_, '_>) {
    let Some(answer) = protocols.swim.take_tcp_answer() else { return };
    if answer.has_state_streams {
        protocols.change_state(cx, |state, cx| state.catch_up(cx, answer.peer));
    } else {
        protocols.query_state_over_tcp(cx, answer.peer);
    }
    // Mere packet loss does not justify these sessions. They repair both sides, so only the
    // blocked one starts them.
    if matches!(
        protocols.swim.diagnostics().unreachable(),
        Some(Unreachable::Datagrams { is_local: true, .. })
    ) {
        protocols.change_events(cx, |events, cx| events.sync_with(cx, answer.peer));
        protocols.change_history(cx, |history, cx| history.sync_with(cx, answer.peer));
    }
}
