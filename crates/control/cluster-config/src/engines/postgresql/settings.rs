//! PostgreSQL's settings as a person gives them: `BOREALIS_PG_<SETTING>` in the environment of `up`, and
//! `DIR/postgresql.conf` with what that includes. What Borealis owns is refused in both, with the reason.

use std::path::Path;

use anyhow::Result;
use compute_postgresql::settings::{LIBRARY_SETTINGS, refusal};
use compute_postgresql::settings_files::{AUTO_SETTINGS, ENVIRONMENT_SETTINGS, SettingsFiles};
use control_api::fail;

use crate::engines::{environment_text, variables};

const PREFIX: &str = "BOREALIS_PG_";
const LIBRARY_PREFIX: &str = "borealis_";
/// Settings in the environment, as lines of PostgreSQL's configuration; `None`: there are none, and what an earlier `up` was
/// given stays.
pub(super) fn from_environment() -> Result<Option<String>> {
    from_variables(&variables(PREFIX)?)
}

fn from_variables(variables: &[(String, String)]) -> Result<Option<String>> {
    let mut lines = Vec::new();
    for (variable, value) in variables {
        let Some(name) = variable.strip_prefix(PREFIX) else {
            continue;
        };
        let name = name.to_ascii_lowercase();
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') || name.is_empty() {
            fail!(
                InvalidConfiguration,
                "{variable}: no setting of PostgreSQL has such a name"
            );
        }
        let setting = match name.strip_prefix(LIBRARY_PREFIX) {
            None if name == "rds_logical_replication" => name.replacen('_', ".", 1),
            Some(library) if LIBRARY_SETTINGS.contains(&library) => format!("borealis.{library}"),
            Some(library) => fail!(InvalidConfiguration,
                "{variable}: borealis.{library} cannot be set"; "these can be set: {}",
                LIBRARY_SETTINGS.join(", ")
            ),
            None => name,
        };
        if !setting.contains('.') {
            check(variable, &setting)?;
        }
        lines.push(format!("{setting} = {}", quoted(variable, value)?));
    }
    Ok(environment_text(lines))
}

fn check(place: &str, setting: &str) -> Result<()> {
    match refusal(setting) {
        None => Ok(()),
        Some(reason) => {
            fail!(InvalidConfiguration, "{place}: {setting} is set by Borealis: {reason}"; "remove the setting")
        }
    }
}

/// A value as PostgreSQL's configuration quotes it (guc-file.l, `GUC_scanstr`).
fn quoted(variable: &str, value: &str) -> Result<String> {
    if value.contains(['\n', '\r', '\0']) {
        fail!(InvalidConfiguration, "{variable}: a setting is one line");
    }
    Ok(format!("'{}'", value.replace('\\', "\\\\").replace('\'', "''")))
}

/// Refuses a settings file that sets what Borealis owns, or includes one that does.
pub(super) fn check_files(directory: &Path) -> Result<()> {
    check_settings(directory, &SettingsFiles::read(directory))
}

fn check_settings(directory: &Path, files: &SettingsFiles) -> Result<()> {
    // What the environment asked for was looked at when it did, and `ALTER SYSTEM` looks by itself.
    let others = [AUTO_SETTINGS, ENVIRONMENT_SETTINGS].map(|name| directory.join(name));
    let of_the_person = files.settings.iter().filter(|setting| !others.contains(&setting.file));
    for setting in of_the_person {
        check(
            &format!("{}, line {}", setting.file.display(), setting.line),
            &setting.name,
        )?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use compute_postgresql::settings_files::Source;

    use super::*;

    fn given(variables: &[(&str, &str)]) -> Result<Option<String>> {
        let owned = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        from_variables(&owned.collect::<Vec<_>>())
    }

    #[test]
    fn variables_become_lines_of_the_configuration() {
        let settings = given(&[
            ("BOREALIS_PG_SHARED_BUFFERS", "1MB"),
            ("BOREALIS_PG_BOREALIS_OVERLAY_SIZE", "2MB"),
            ("BOREALIS_PG_LOG_LINE_PREFIX", r"it's \ %m "),
            ("BOREALIS_PG_SHARED_PRELOAD_LIBRARIES", "pg_stat_statements"),
            ("BOREALIS_LOG", "debug"),
        ]);
        let settings = settings.expect("all are allowed").expect("there are some");
        let lines: Vec<&str> = settings.lines().skip(1).collect();
        let expected = [
            "borealis.overlay_size = '2MB'",
            r"log_line_prefix = 'it''s \\ %m '",
            "shared_buffers = '1MB'",
            "shared_preload_libraries = 'pg_stat_statements'",
        ];
        assert_eq!(lines, expected);
        assert_eq!(given(&[("HOME", "/root")]).expect("nothing to refuse"), None);
    }

    #[test]
    fn what_borealis_owns_is_refused_with_the_reason() {
        for (name, value, said) in [
            ("BOREALIS_PG_FSYNC", "on", "durability"),
            ("BOREALIS_PG_BOREALIS_START_LSN", "0/0", "cannot be set"),
            ("BOREALIS_PG_WORK_MEM", "1MB\nfsync = on", "one line"),
            ("BOREALIS_PG_A B", "1", "such a name"),
        ] {
            let refused = given(&[(name, value)]).expect_err(name).to_string();
            assert!(refused.contains(said) && refused.contains(name), "{refused}");
        }
        let files = |text: &str| SettingsFiles::read_from(&OneFile(text), Path::new("/c"));
        let check = |text: &str| check_settings(Path::new("/c"), &files(text));
        check("# fsync = on\n\nwork_mem=4MB\n").expect("a comment sets nothing");
        for text in [
            "work_mem = 4MB\nfsync = off",
            "work_mem = 4MB\n  FSYNC off",
            "\nfsync='on' # why",
        ] {
            let refused = check(text).expect_err(text).to_string();
            assert!(
                refused.contains("/c/postgresql.conf, line 2") && refused.contains("durability"),
                "{refused}"
            );
        }
    }

    struct OneFile<'a>(&'a str);

    impl Source for OneFile<'_> {
        fn read(&self, path: &Path) -> Option<Vec<u8>> {
            path.ends_with("postgresql.conf").then(|| self.0.into())
        }

        fn list(&self, _folder: &Path) -> Vec<PathBuf> {
            Vec::new()
        }
    }
}
