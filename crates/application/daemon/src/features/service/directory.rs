//! Reads `services_dir`: files of services and checks, in bruit's TOML or in Consul's JSON.

use super::check::Check;
use super::consul_format::{Definitions, SeparateCheck};
use super::definition::Definition;
use super::settings::ServiceSettings;
use crate::settings::{Fault, Location, Settings, apply_tables, read_text};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Adds the definitions of all files to the settings, in the order of their names. Returns the
/// first error of each file.
pub(super) fn read(settings: &mut Settings) -> Vec<Fault> {
    let own = settings.edit::<ServiceSettings>();
    own.inline = Arc::new((own.configured.clone(), own.node_checks.clone()));
    let Some(directory) = own.directory.clone() else { return Vec::new() };
    let files = match list(&directory) {
        Ok(files) => files,
        Err(error) => return vec![fault(&directory, format!("cannot read services_dir: {error}"))],
    };
    let mut faults = Vec::new();
    // A check may precede the file of its service.
    let mut checks = Vec::new();
    for path in &files {
        match add_file(path, settings) {
            Ok(separate) => checks.extend(separate.into_iter().map(|check| (path, check))),
            Err(fault) => faults.push(fault),
        }
    }
    if !faults.is_empty() {
        return faults;
    }
    for (path, check) in checks {
        let id = check.id.clone();
        if let Err(why) = add_check(check, settings.edit()) {
            return vec![fault(path, format!("check `{id}`: {why}"))];
        }
    }
    Vec::new()
}

/// Adds the services of a file, and returns its separate checks.
fn add_file(path: &Path, settings: &mut Settings) -> Result<Vec<SeparateCheck>, Fault> {
    let refusal = |message: &str, help: &str| {
        Err(Fault { help: Some(help.into()), ..fault(path, message.into()) })
    };
    let is_blank = || read_text(path).is_ok_and(|text| text.trim().is_empty());
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        // Reading a pipe or a device could block for good.
        Some("toml" | "json") if path.exists() && !path.is_file() => {
            refusal("this is not a regular file", "move it out of services_dir")
        }
        Some("toml" | "json") if is_blank() => refusal(
            "the file is empty",
            "delete it, or restore it if a full disk or a failed template has truncated it",
        ),
        Some("toml") => apply_tables(path, &["services", "checks"], settings).map(|()| Vec::new()),
        Some("json") => add_json(path, settings.edit()).map_err(|why| fault(path, why)),
        Some("hcl") => refusal(
            "HCL is not supported",
            "convert it with `hcl2json FILE.hcl > FILE.json`, and move this file out",
        ),
        _ => Ok(Vec::new()),
    }
}

/// Returns the files that are not hidden, as an editor's lock is.
fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_name().as_encoded_bytes().starts_with(b".") && !entry.path().is_dir() {
            files.push(entry.path());
        }
    }
    files.sort_unstable();
    Ok(files)
}

fn fault(path: &Path, message: String) -> Fault {
    Fault { message, at: Location::File(path.display().to_string()), help: None }
}

fn add_json(path: &Path, settings: &mut ServiceSettings) -> Result<Vec<SeparateCheck>, String> {
    let text = read_text(path).map_err(|error| format!("cannot read the file: {error}"))?;
    let Definitions { services, checks } = serde_json::from_str(&text).map_err(|error| {
        if error.is_data() { error.to_string() } else { format!("invalid JSON: {error}") }
    })?;
    for (name, registration) in services {
        let definition = Definition::new(&name, registration)
            .map_err(|why| format!("service `{name}`: {why}"))?;
        settings.add_instance(definition)?;
    }
    Ok(checks)
}

fn add_check(
    SeparateCheck { id, instance, mut check }: SeparateCheck,
    settings: &mut ServiceSettings,
) -> Result<(), String> {
    check.id = Some(id.clone());
    let Some(instance) = instance else { return settings.add_node_check(&id, Check::new(&check)?) };
    let owner = settings
        .configured
        .get_mut(&instance)
        .ok_or_else(|| format!("no file defines the instance `{instance}`"))?;
    let mut registration = owner.registration.clone().without_checks();
    // The default ids of the other checks depend on their number.
    for (other, id) in owner.checks.iter().zip(owner.check_ids()) {
        registration.checks.push(bruit_api::check::Check { id: Some(id), ..other.given.clone() });
    }
    registration.checks.push(check);
    *owner = Arc::new(Definition::new(owner.service.name(), registration)?);
    Ok(())
}
