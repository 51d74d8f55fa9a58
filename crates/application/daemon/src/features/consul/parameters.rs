//! The query string. As in Consul, unknown parameters are ignored, except those whose neglect would
//! give a wrong answer.

use super::filter::{Filter, Shape};
use super::{Consul, unsupported};
use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;
use bruit_http::{Problem, ProblemCode, Query, abridge};
use std::sync::Arc;

/// It has no `Debug`, because it may hold a token.
pub(super) struct Parameters(Vec<(String, String)>);

impl FromRequestParts<Arc<Consul>> for Parameters {
    type Rejection = Problem;

    async fn from_request_parts(
        parts: &mut Parts,
        consul: &Arc<Consul>,
    ) -> Result<Parameters, Problem> {
        let Query(pairs) = Query::from_request_parts(parts, consul).await?;
        let parameters = Parameters(pairs);
        if let Some(other) =
            parameters.all("dc").find(|name| !name.eq_ignore_ascii_case(&consul.datacenter))
        {
            let detail = format!(
                "No path to datacenter {:?}: this cluster is {:?}",
                abridge(other),
                consul.datacenter
            );
            return Err(Problem::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                ProblemCode::BadRequest,
                detail,
            ));
        }
        for (name, header) in [
            ("ns", "x-consul-namespace"),
            ("partition", "x-consul-partition"),
            ("peer", ""),
            ("sameness-group", ""),
        ] {
            let in_header = parts.headers.get(header).map(|value| value.to_str().unwrap_or("?"));
            if parameters.all(name).chain(in_header).any(|value| !["", "default"].contains(&value))
            {
                return Err(unsupported(format!(
                    "`{name}` is not supported: a cluster has one namespace, and no peers"
                )));
            }
        }
        Ok(parameters)
    }
}

impl Parameters {
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(given, _)| given == name)
    }

    /// Returns all values, even empty ones.
    pub(super) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// Returns the values that are not empty.
    pub(super) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.values(name).filter(|value| !value.is_empty())
    }

    pub(super) fn get<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).next()
    }

    /// Returns a boolean. Without a value, it is true if it is present.
    pub(super) fn switch(&self, name: &str) -> Result<bool, Problem> {
        self.get(name).map_or(Some(self.has(name)), parse_boolean).ok_or_else(|| {
            Problem::bad_request(format!("Invalid value for ?{name}: expected true or false"))
        })
    }

    /// Returns the filter of a route whose entries have this shape.
    pub(super) fn filter(&self, shape: Shape) -> Result<Filter, Problem> {
        self.filter_with(shape, &|_| false)
    }

    /// Parses a filter that may also name the checks of nodes.
    pub(super) fn filter_with(
        &self,
        shape: Shape,
        is_node_check: &dyn Fn(&str) -> bool,
    ) -> Result<Filter, Problem> {
        let parse = |text| Filter::new(text, shape, is_node_check);
        self.get("filter").map_or(Ok(Filter::default()), parse)
    }
}

/// Parses a boolean as Go does.
pub(super) fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}
