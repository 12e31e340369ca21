//! The files of a data directory that hold the instance class and the managed parameters.
//!
//! The class only changes defaults. The parameters override `DIR/postgresql.conf`, and an instance's override the cluster's.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use compute::files::{DirectoryError, at, replace};
use server_user::impersonate;

use crate::config::{InstanceConfig, Managed};
use crate::memory::{MemorySettings, starting_class_bytes};
use crate::settings_files::MANAGED_SETTINGS;

pub(crate) const CLASS_FILE: &str = "instance-class.conf";
pub(crate) const PARAMETERS_FILE: &str = "managed-parameters.conf";

/// Parameters as lines of a settings file. MariaDB reads the same syntax.
pub fn lines(parameters: &BTreeMap<String, String>) -> String {
    parameters.iter().map(|(name, value)| line(name, value)).collect()
}

/// Writes the files of a new data directory.
pub(crate) fn write(directory: &Path, data: &Path, managed: &Managed) -> Result<(), DirectoryError> {
    contents(directory, managed).into_iter().try_for_each(|(name, text)| {
        let path = data.join(name);
        impersonate(|| fs::write(&path, text)).map_err(at(&path))
    })
}

/// The latest class and parameters for the running server. One that has become serverless keeps the class with which it has started
/// if that covers its range, so that no restart is pending.
pub(crate) fn of_running_server(config: &InstanceConfig) -> Managed {
    let mut managed = config.latest_managed();
    let covers_range = |bytes: &u64| config.range_max.usable_bytes().is_some_and(|max| max <= *bytes);
    managed.memory_bytes = managed
        .memory_bytes
        .or_else(|| starting_class_bytes().filter(covers_range));
    managed
}

/// Updates the files of a running server. An unchanged file keeps its modification time.
pub(crate) fn refresh(config: &InstanceConfig, managed: &Managed) -> Result<(), DirectoryError> {
    for (name, text) in contents(&config.directory, managed) {
        let path = config.data_directory().join(name);
        if impersonate(|| fs::read(&path)).map_err(at(&path))? != text.as_bytes() {
            impersonate(|| replace(&path, text.as_bytes()))?;
        }
    }
    Ok(())
}

fn contents(directory: &Path, managed: &Managed) -> [(&'static str, String); 2] {
    let class = managed
        .usable_bytes()
        .map(|bytes| MemorySettings::for_bytes(bytes).lines());
    // PostgreSQL would log a missing file at every reload.
    let shared = Some(directory.join(MANAGED_SETTINGS)).filter(|path| path.exists());
    let include = shared.map(|path| line("include_if_exists", &path.display().to_string()));
    [
        (CLASS_FILE, class.unwrap_or_default()),
        (
            PARAMETERS_FILE,
            include.unwrap_or_default() + &lines(&managed.parameters),
        ),
    ]
}

fn line(name: &str, value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('\'', "\\'").replace('\n', "\\n");
    format!("{name} = '{value}'\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings_files::assignment;

    #[test]
    fn any_value_stays_one_setting() {
        for value in ["", "a' # b", "ends with \\", "'\nfsync = on"] {
            let text = line("name", value);
            assert_eq!(text.lines().count(), 1);
            assert_eq!(assignment(text.as_bytes()), Some(("name".to_owned(), value.into())));
        }
    }
}
