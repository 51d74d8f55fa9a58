//! `bruit bench query`: the time until every member has answered a query.

mod agents;

pub(super) use agents::query;
