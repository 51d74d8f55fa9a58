//! The tables `[tokens.NAME]` of the settings.

use super::settings::AccessSettings;
use crate::settings::value::same_name;
use crate::settings::{Invalid, Shape, Tables, invalid, listing};
use bruit_api::access::Scope;
use bruit_http::Token;
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub(super) const TABLES: Tables = Tables {
    expected: "a table for each token",
    example: "NAME",
    fields: &["hash", "scopes"],
    field_shape: |_| Shape::Number,
    list: |settings| {
        settings
            .get::<AccessSettings>()
            .tokens
            .iter()
            .map(|(name, token)| (name.clone(), to_json(token)))
            .collect()
    },
    max: usize::MAX,
    is_listed_if_empty: false,
};

/// Parses one table and adds it to `tokens`. `texts` holds the token's name, then its fields as
/// `name=value`.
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
    let mut hashes = Vec::new();
    let mut scopes = Vec::new();
    for (field, value) in fields.iter().filter_map(|field| field.split_once('=')) {
        match field {
            _ if same_name(field, "hash") => hashes.push(value.parse()?),
            _ if same_name(field, "scopes") => scopes.push(value.parse::<Scope>()?),
            _ => {
                return Err(format!(
                    "unknown field `{field}`: its table takes `hash` and `scopes`, and other \
                     settings go above it"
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
fn to_json(token: &Token) -> Value {
    json!({
        "hash": token.hash.to_string(),
        "scopes": token.scopes.iter().map(ToString::to_string).collect::<Vec<_>>(),
    })
}

/// Renders a token as a table that can be appended to a configuration file.
pub fn token_table(token: &Token) -> String {
    listing::subtable("tokens", &token.name, "", &to_json(token), TABLES.fields)
}
