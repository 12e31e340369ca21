//! SQL auditing with pgaudit.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::Result;
use cluster_records::layout::Layout;
use compute_postgresql::settings_files::{AUTO_SETTINGS, ENVIRONMENT_SETTINGS, SettingsFiles};
use control_api::audit::SqlClass;
use control_api::parameters::Parameters;
use control_api::{require, word};

pub(super) const LIBRARY: &str = "pgaudit";
pub(super) const PRELOAD: &str = "shared_preload_libraries";

pub(super) fn is_installed(programs: &Path) -> bool {
    ["../lib", "../lib/postgresql"]
        .iter()
        .any(|folder| programs.join(folder).join("pgaudit.so").exists())
}

/// The library joins those that are preloaded already, and stays when auditing is switched off.
pub(super) fn parameters(layout: &Layout, classes: &BTreeSet<SqlClass>) -> Result<Parameters> {
    let files = SettingsFiles::read(layout.directory());
    let mut parameters = Parameters::from([("pgaudit.log".to_owned(), "none".to_owned())]);
    if !classes.is_empty() {
        parameters.insert(
            "pgaudit.log".to_owned(),
            Vec::from_iter(classes.iter().map(word)).join(","),
        );
        let preloaded = files.find(PRELOAD).map_or("", |setting| &setting.value);
        let mut libraries = Vec::from_iter(preloaded.split(',').map(str::trim).filter(|name| !name.is_empty()));
        if !libraries.iter().any(|name| name.trim_matches('"') == LIBRARY) {
            libraries.push(LIBRARY);
            parameters.insert(PRELOAD.to_owned(), libraries.join(","));
        }
    }
    for setting in parameters.keys().filter_map(|name| files.find(name)) {
        let overrides = [ENVIRONMENT_SETTINGS, AUTO_SETTINGS]
            .iter()
            .any(|file| setting.file.ends_with(file));
        require!(!overrides, InvalidState, "{} sets {}, and overrides managed parameters", setting.file.display(), setting.name;
            "set it to '{}' there, or remove it", parameters[&setting.name]);
    }
    Ok(parameters)
}
