//! The settings of a cluster's database servers, and the administrator's password.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::error::Error;
use crate::require;

/// The length of the longest password.
pub const PASSWORD_BYTES_MAX: usize = 256;

/// Checks whether PostgreSQL would start with the settings files, and compares them with those of its last start.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CheckSettings;

/// The result of [`CheckSettings`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SettingsReport {
    /// Why PostgreSQL does not start; null if it accepts the settings.
    pub failure: Option<String>,
    /// The changes since its last successful start; null if it has never started.
    pub changes: Option<Vec<SettingChange>>,
}

/// A difference between the settings files and those of the last successful start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum SettingChange {
    /// A setting has a new value.
    Set {
        /// The setting.
        name: String,
        /// Its value.
        value: String,
        /// Its earlier value, if it was set.
        previous: Option<String>,
        /// The file that sets it.
        file: PathBuf,
        /// The line in that file.
        line: usize,
    },
    /// A setting is no longer set.
    Unset {
        /// The setting.
        name: String,
        /// Its earlier value.
        previous: String,
    },
    /// `pg_hba.conf` or `pg_ident.conf` has changed.
    Authentication {
        /// The file.
        file: PathBuf,
    },
    /// Only comments or the positions of settings have changed.
    Formatting,
}

/// Restores the settings files of the last successful start. The current files are kept under other names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestoreSettings;

/// The result of [`RestoreSettings`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SettingsRestored {
    /// The files that were restored.
    pub restored: Vec<RestoredFile>,
    /// Changed files outside the cluster's directory, which are never restored.
    pub skipped: Vec<PathBuf>,
}

/// A settings file that was restored.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestoredFile {
    /// The file.
    pub file: PathBuf,
    /// Where the replaced content is kept, if the file existed.
    pub replaced: Option<PathBuf>,
}

/// Makes all available instances apply their settings files, after checking them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReloadSettings;

/// The result of [`ReloadSettings`].
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub struct Reloaded {
    /// The instances that have reloaded their settings.
    pub reloaded: Vec<String>,
    /// The instances that are not available.
    pub skipped: Vec<String>,
    /// For each instance that has any, the settings that only a restart applies.
    pub pending_restart: BTreeMap<String, Vec<String>>,
}

/// Sets the administrator's password, and restores the account's access.
#[derive(Clone, Serialize, Deserialize)]
pub struct ResetPassword {
    /// The password to set.
    pub password: NewPassword,
}

/// Where a new password comes from.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NewPassword {
    /// It is generated.
    Random,
    /// The stored password is set again.
    Stored,
    /// One line of up to [`PASSWORD_BYTES_MAX`] bytes, without control characters or surrounding whitespace.
    Given(String),
}

/// Refuses a password that cannot be stored exactly.
pub fn check_password(password: &str) -> Result<(), Error> {
    let is_valid = (1..=PASSWORD_BYTES_MAX).contains(&password.len())
        && !password.contains(char::is_control)
        && password == password.trim();
    require!(is_valid, InvalidArgument, "the password is invalid";
        "give one line of 1 to {PASSWORD_BYTES_MAX} bytes, without control characters or surrounding whitespace");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_taken_exactly_or_refused() {
        check_password("it's @ \\ö").unwrap();
        check_password(&"a".repeat(PASSWORD_BYTES_MAX)).unwrap();
        for password in ["", "\n", " a", "a ", "a\nb", "a\0", &"a".repeat(PASSWORD_BYTES_MAX + 1)] {
            assert!(check_password(password).is_err(), "{password:?}");
        }
    }
}
