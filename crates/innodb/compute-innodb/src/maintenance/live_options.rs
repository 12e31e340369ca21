//! The options that a running server has, compared with those of the settings files. Neither server reads those again by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use server_user::impersonate;

use crate::options::plain_name;

const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(10);
const REPLACEMENT_POLL: Duration = Duration::from_millis(100);
/// In an instance's folder: the options that the server started with, and those that reloads have applied since.
pub const APPLIED_OPTIONS: &str = "temporary/applied-options";
/// The option that a serverless capacity takes as its ceiling.
pub const BUFFER_POOL: &str = "innodb_buffer_pool_size";
/// How `--help` prints a null value.
pub const NO_VALUE: &str = "(No default value)";

/// For each setting, its lines `--name[=value]`.
pub type Options = BTreeMap<String, String>;
/// For each setting, its value as `--help` prints it.
pub type Values = BTreeMap<String, String>;

/// The options of the server in this folder.
pub fn applied(folder: &Path) -> io::Result<Options> {
    Ok(by_name(&impersonate(|| {
        fs::read_to_string(folder.join(APPLIED_OPTIONS))
    })?))
}

/// Records them after a reload.
pub fn store(folder: &Path, applied: Options) -> io::Result<()> {
    impersonate(|| fs::write(folder.join(APPLIED_OPTIONS), String::from_iter(applied.into_values())))
}

/// Repeats a reload for a short time while the server is being replaced, as a reader's can be at any time.
pub fn across_replacement(mut reload: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, NotFound};
    let began = Instant::now();
    loop {
        match reload() {
            Err(error)
                if matches!(error.kind(), BrokenPipe | ConnectionReset | NotConnected | NotFound)
                    && began.elapsed() < REPLACEMENT_TIMEOUT =>
            {
                std::thread::sleep(REPLACEMENT_POLL)
            }
            reloaded => return reloaded,
        }
    }
}

/// Keeps a reload and a resize of the buffer pool from running at once.
pub fn lock_changes() -> MutexGuard<'static, ()> {
    static CHANGES: Mutex<()> = Mutex::new(());
    CHANGES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Groups lines `--name[=value]` by their settings.
pub fn by_name(lines: &str) -> Options {
    let mut options = Options::new();
    for option in lines.lines().filter_map(|line| line.strip_prefix("--")) {
        let (spelled, value) = option.split_at(option.find('=').unwrap_or(option.len()));
        *options.entry(plain_name(spelled).0).or_default() += &format!("--{}{value}\n", spelled.replace('-', "_"));
    }
    options
}

/// The names of the settings that were added, removed or changed.
pub fn changed(before: &Options, after: &Options) -> BTreeSet<String> {
    let names = before.keys().chain(after.keys());
    names
        .filter(|name| before.get(*name) != after.get(*name))
        .cloned()
        .collect()
}

/// Reads the table at the end of `--help --verbose`.
pub fn parse_values(help: &str) -> Values {
    let table = help.lines().skip_while(|line| !line.starts_with("-----")).skip(1);
    let pairs = table
        .take_while(|line| !line.is_empty())
        .filter_map(|line| line.split_once(' '));
    pairs
        .map(|(name, value)| (name.replace('-', "_"), value.trim_start().to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn added_removed_and_negated_settings_are_changes_and_another_spelling_is_none() {
        let before = by_name("--max-connections=9\n--wait_timeout=1\n--general_log\n");
        let after = by_name("--skip-general-log\n--max_connections=9\n--log_bin=a-b\n");
        assert_eq!(
            Vec::from_iter(changed(&before, &after)),
            ["general_log", "log_bin", "wait_timeout"]
        );
        assert_eq!(by_name(&after.values().cloned().collect::<String>()), after);
    }
}
