//! Reconciles the protocols of [`Full`] over streams with a peer that has answered a probe only
//! over TCP.
//!
//! This covers endpoint state, user events and the history. The key-value store has its own
//! tunnels.

use crate::Full;
use crate::composite::TurnHook;
use bruit_proto::Context;
use bruit_swim::Unreachable;

/// Acts after a probe whose datagrams have failed, and again if that has caused a sync of members.
pub(crate) struct CatchUp;

impl TurnHook<Full> for CatchUp {
    fn advance(&mut self, full: &mut Full, cx: &mut Context<'_, Full>) {
        let Some(answer) = full.core.swim.take_tcp_answer() else { return };
        #[cfg(feature = "state")]
        if answer.has_state_streams {
            full.in_state(cx, |state, cx| state.catch_up(cx, answer.peer));
        }
        if !answer.has_state_streams {
            full.query_state_over_tcp(cx, answer.peer);
        }
        // Mere packet loss does not justify these sessions. They repair both sides, so only the
        // blocked one starts them.
        if matches!(full.swim().unreachable(), Some(Unreachable::Datagrams { is_local: true, .. }))
        {
            full.in_events(cx, |events, cx| events.sync_with(cx, answer.peer));
            full.in_history(cx, |history, cx| history.sync_with(cx, answer.peer));
        }
    }
}
