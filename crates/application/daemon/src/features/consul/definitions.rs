//! Reads a JSON file of Consul's configuration directory.

use super::fields::Fields;
use super::registration::{self, SeparateCheck};
use bruit_api::service::Registration;
use bruit_http::Problem;
use serde_json::Value;

/// The services and checks of one file.
pub(crate) struct Definitions {
    /// The name and the registration of each instance.
    pub(crate) services: Vec<(String, Registration)>,
    pub(crate) checks: Vec<SeparateCheck>,
}

impl Definitions {
    pub(crate) fn translate(file: Value) -> Result<Definitions, Problem> {
        let mut fields = Fields::new(file, "the file")?;
        let services = take_all(&mut fields, ["service", "services"])?;
        let checks = take_all(&mut fields, ["check", "checks"])?;
        fields
            .finish(&[], "only services and checks belong here; move Consul's own settings out")?;
        Ok(Definitions {
            services: services
                .into_iter()
                .map(registration::translate)
                .collect::<Result<_, _>>()?,
            checks: checks.into_iter().map(SeparateCheck::translate).collect::<Result<_, _>>()?,
        })
    }
}

/// Removes fields that each hold a definition, or a list of them.
fn take_all(fields: &mut Fields, names: [&str; 2]) -> Result<Vec<Value>, Problem> {
    let mut all = Vec::new();
    for name in names {
        match fields.take(name)? {
            Some(Value::Array(list)) => all.extend(list),
            single => all.extend(single),
        }
    }
    Ok(all)
}
