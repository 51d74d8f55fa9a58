//! The tables `[tokens.NAME]` of the settings.

use crate::settings::value::same_name;
use crate::settings::{Invalid, invalid};
use bruit_api::access::Scope;
use bruit_http::Token;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The fields of a table, in display order.
pub(crate) const FIELDS: [&str; 2] = ["hash", "scopes"];

/// Parses one table and adds it to `tokens`. `texts` holds the token's name, then its fields as `name=value`.
pub(super) fn add(tokens: &mut BTreeMap<String, Token>, texts: &[String]) -> Result<(), Invalid> {
    let (name, fields) = texts.split_first().ok_or_else(|| invalid("a token must have a name"))?;
    Token::check_name(name).map_err(invalid)?;
    let with_name = |why: String| Invalid {
        message: format!("invalid token `{name}`: {why}"),
        help: Some("`bruit tokens generate` prints a valid entry".into()),
    };
    let token = parse(name, fields).map_err(with_name)?;
    if let Some(other) = tokens.values().find(|other| other.hash == token.hash) {
        return Err(with_name(format!("it has the same hash as `{}`", other.name)));
    }
    tokens.insert(name.clone(), token);
    Ok(())
}

fn parse(name: &str, fields: &[String]) -> Result<Token, String> {
    let (mut hashes, mut scopes) = (Vec::new(), Vec::new());
    for (field, value) in fields.iter().filter_map(|field| field.split_once('=')) {
        match field {
            _ if same_name(field, "hash") => hashes.push(value.parse()?),
            _ if same_name(field, "scopes") => scopes.push(value.parse::<Scope>()?),
            _ => {
                return Err(format!(
                    "unknown field `{field}`: its table takes `hash` and `scopes`, and other settings go above it"
                ));
            }
        }
    }
    match hashes[..] {
        [_] if scopes.is_empty() => Err("`scopes` is missing or empty".into()),
        [hash] => Ok(Token { name: name.into(), hash, scopes }),
        _ => Err("it needs exactly one `hash`".into()),
    }
}

/// Returns the fields of a token's table.
pub(crate) fn to_json(token: &Token) -> Value {
    json!({ "hash": token.hash.to_string(), "scopes": token.scopes.iter().map(ToString::to_string).collect::<Vec<_>>() })
}
