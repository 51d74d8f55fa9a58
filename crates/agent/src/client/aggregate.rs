//! Builds the requests of `bruit agg`.

use super::{Request, http};
use crate::cli::{AggregateCommand, FilterOptions, QueryOptions};
use bruit_api::aggregate::NewGauge;

pub(super) fn request(command: &AggregateCommand) -> Request {
    let path = |name: &str| format!("/v1/aggregates/{}", http::escape(name));
    let get = Request::get;
    match command {
        AggregateCommand::Get { name, query_options } => get(path(name) + &query(query_options)),
        AggregateCommand::Watch { name, query_options } => {
            get(path(name) + "/stream" + &query(query_options))
        }
        AggregateCommand::Ls { filter } => {
            get("/v1/aggregates?".to_owned() + &filter_parameters(filter))
        }
        AggregateCommand::Set { name, value } => {
            Request::with_body("PUT", path(name), &NewGauge { value: value.as_str().into() })
        }
        AggregateCommand::Rm { name } => Request::new("DELETE", path(name)),
    }
}

fn query(QueryOptions { figure, filter }: &QueryOptions) -> String {
    let figure = figure.map(|figure| format!("&fn={}", http::escape(&figure.to_string())));
    format!("?{}{}", filter_parameters(filter), figure.unwrap_or_default())
}

fn filter_parameters(FilterOptions { tags, node, wait }: &FilterOptions) -> String {
    let tags = tags.iter().map(|tag| format!("&tag={}", http::escape(tag)));
    let node = node.iter().map(|node| format!("&node={}", http::escape(node)));
    format!("wait_ms={}", wait.as_millis()) + &tags.chain(node).collect::<String>()
}
