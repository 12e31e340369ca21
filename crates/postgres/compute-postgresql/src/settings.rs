//! PostgreSQL's settings: which are Borealis's own, and the command line PostgreSQL is started with.
//!
//! What Borealis owns stands on the command line, which wins over `postgresql.conf` and `ALTER SYSTEM`. Libraries to preload are
//! both's: ours goes first, those that users name in either follow.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{self, Path};
use std::process::Command;

use pg_settings::parallel_query::INJECTED_BUGS_VARIABLE;
use pg_wal::Parameters;

pub use pg_settings::{
    LIBRARY_SETTINGS, OWNED, OwnedSetting, async_commit, aurora, batching, dynamic_library_path, early_release,
    library_path, logical_replication, parallel_query, refusal, version,
};
use units::{Lsn, VolumeId};

use crate::config::InstanceConfig;
pub use crate::config::Programs;

/// What only this start knows.
pub struct StartFacts<'a> {
    /// Another one after each backtrack.
    pub volume: VolumeId,
    /// Where PostgreSQL's log of this writer epoch begins: the end of the shutdown checkpoint that it starts from.
    pub start: Lsn,
    /// Name of the one synchronous standby, made at each start.
    pub synchronous_name: &'a str,
    /// Libraries that users preload beside ours, as PostgreSQL names them.
    pub user_preload_libraries: &'a str,
    /// Where PostgreSQL finds the page cache's memory.
    pub cache_memory: &'a str,
    /// Where it finds the page cache's file on disk.
    pub cache_disk: &'a str,
    /// Of a standby: the parameters of the writer that it follows.
    pub followed: Option<Parameters>,
}

/// Names the socket on which a standby finds its log. No server has this port.
pub(crate) const FEED_PORT: u16 = 1;

/// The setting that switches logical replication on.
pub(crate) const LOGICAL_REPLICATION: &str = match logical_replication::SWITCH.to_str() {
    Ok(name) => name,
    Err(_) => unreachable!(),
};

/// Whether a server with these parameters has `wal_level = logical`.
pub(crate) fn is_logical(parameters: &Parameters) -> bool {
    parameters.wal_level == 2
}

/// What a standby is told after all else, so that it wins.
fn of_standby(followed: Parameters) -> Vec<(&'static str, String)> {
    let fixed = [
        ("primary_slot_name", ""),
        ("wal_receiver_create_temp_slot", "off"),
        ("wal_receiver_timeout", "0"),
        ("wal_receiver_status_interval", "1s"),
        ("wal_retrieve_retry_interval", "100ms"),
        ("restore_command", ""),
        ("recovery_target_timeline", "current"),
        // Any of these would pause or end replay.
        ("recovery_target", ""),
        ("recovery_target_lsn", ""),
        ("recovery_target_name", ""),
        ("recovery_target_time", ""),
        ("recovery_target_xid", ""),
        // It would fetch the pages of records that are skipped.
        ("recovery_prefetch", "off"),
        ("borealis.compare", "off"),
    ];
    // Seen from the data directory: libpq would take a comma in the cluster's path for a list of hosts.
    let feed = format!("host=/proc/self/cwd/../sockets hostaddr='' port={FEED_PORT} user=borealis");
    let mut settings = vec![
        ("primary_conninfo", feed),
        (LOGICAL_REPLICATION, is_logical(&followed).to_string()),
    ];
    settings.extend(fixed.map(|(name, value)| (name, value.to_owned())));
    settings.extend(followed.required().map(|(name, value)| (name, value.to_string())));
    settings
}

/// The list of libraries to load into every process.
pub(crate) const PRELOAD: &str = "shared_preload_libraries";
/// Our library's name.
const LIBRARY: &str = "borealis";

/// Ours first, then what users name, once each. Names are separated by commas and may be quoted (`SplitDirectoriesString`).
pub(crate) fn preloaded(users: &str) -> String {
    let mut names = vec![LIBRARY.to_owned()];
    let mut is_quoted = false;
    let separates = |letter: char| {
        is_quoted ^= letter == '"';
        letter == ',' && !is_quoted
    };
    for name in users.split(separates) {
        let name = name.trim();
        if !name.is_empty() && !names.iter().any(|known| known == name.trim_matches('"')) {
            names.push(name.to_owned());
        }
    }
    names.join(",")
}

/// A folder as lists of folders have it, whatever letters are in its name (`SplitDirectoriesString`).
fn list_entry(folder: &str) -> String {
    format!("\"{}\"", folder.replace('"', "\"\""))
}

/// PostgreSQL's server, for any run that reads the settings files of the cluster in `directory`. The dynamic loader loads the library
/// first, because PostgreSQL would reject `aurora_parallel_query` in a file before it came to `shared_preload_libraries`.
pub(crate) fn server(programs: Programs<'_>, directory: &Path) -> Command {
    let (program, library) = (programs.bin.join("postgres"), library_path(programs.major));
    // The interpreter of a wrapper script could not load the library.
    if !is_elf(&program) || !is_elf(&directory.join(&library)) {
        return server_user::command(program);
    }
    let program = path::absolute(&program).unwrap_or(program);
    let libraries = match std::env::var("LD_PRELOAD") {
        Ok(others) => format!("{others}:{library}"),
        Err(_) => library,
    };
    let mut command = server_user::command_with_preload(&program, &libraries);
    // The library's path is relative, because the loader would split an absolute one at a space.
    command.current_dir(directory);
    command
}

/// A file that cannot be read is reported when PostgreSQL starts.
fn is_elf(path: &Path) -> bool {
    let mut magic = [0; 4];
    File::open(path).is_ok_and(|file| file.read_exact_at(&mut magic, 0).is_ok()) && magic == *b"\x7fELF"
}

/// The command that starts PostgreSQL. Must be spawned from the main thread: the parent-death signal follows it.
pub fn command(config: &InstanceConfig, facts: &StartFacts<'_>) -> Command {
    let mut command = server(config.programs(), &config.directory);
    command.arg("-D").arg(config.data_directory());
    // Otherwise the library's errors would show their stack to clients.
    command.env_remove("RUST_BACKTRACE");
    // An isolated server inherits none of Borealis's variables.
    command.envs(std::env::vars_os().filter(|(name, _)| name == INJECTED_BUGS_VARIABLE));
    // Backends allocate as those of a stock server do.
    for (name, _) in supervision::ALLOCATOR {
        command.env_remove(name);
    }
    let is_isolated = server_user::user().is_some();
    if is_isolated && std::env::var_os("PGUSER").is_none() {
        // The default of libpq, as in dblink, is the name of the process's user, who has none.
        command.env("PGUSER", "postgres");
    }
    let directory = config.directory.display();
    let spill = config.spill_file();
    let settings: Vec<(&str, String)> = vec![
        ("listen_addresses", config.listen_address.clone()),
        ("port", config.port.to_string()),
        (
            "unix_socket_directories",
            list_entry(&config.socket_directory().display().to_string()),
        ),
        // The folder of an isolated server admits only that server and the daemons' user.
        (
            "unix_socket_permissions",
            if is_isolated { "0777" } else { "0700" }.into(),
        ),
        ("hba_file", format!("{directory}/pg_hba.conf")),
        ("ident_file", format!("{directory}/pg_ident.conf")),
        (
            "dynamic_library_path",
            dynamic_library_path(&config.directory, config.major),
        ),
        (PRELOAD, preloaded(facts.user_preload_libraries)),
        ("fsync", "off".into()),
        ("full_page_writes", "off".into()),
        ("wal_log_hints", "off".into()),
        ("wal_level", "replica".into()),
        ("wal_init_zero", "off".into()),
        ("wal_recycle", "on".into()),
        ("restart_after_crash", "off".into()),
        ("max_wal_senders", "10".into()),
        ("max_replication_slots", (pg_slots::config::SLOTS_MAX + 1).to_string()),
        ("max_slot_wal_keep_size", "-1".into()),
        ("wal_sender_timeout", "0".into()),
        (
            "synchronous_standby_names",
            format!("FIRST 1 ({})", facts.synchronous_name),
        ),
        ("archive_mode", "off".into()),
        ("logging_collector", "off".into()),
        ("log_destination", "stderr".into()),
        ("hot_standby", "on".into()),
        ("dynamic_shared_memory_type", "mmap".into()),
        ("checkpoint_timeout", "60s".into()),
        ("borealis.broker_socket", config.broker_socket().display().to_string()),
        (
            "borealis.endpoint_socket",
            config.endpoint_socket().display().to_string(),
        ),
        ("borealis.spill_file", spill.display().to_string()),
        ("borealis.cache_memory", facts.cache_memory.to_owned()),
        ("borealis.cache_disk", facts.cache_disk.to_owned()),
        ("borealis.volume", facts.volume.to_string()),
        ("borealis.start_lsn", facts.start.to_string()),
        ("borealis.synchronous_name", facts.synchronous_name.to_owned()),
        ("borealis.instance_pid", std::process::id().to_string()),
    ];
    let of_version = version::fixed_settings(config.major, facts.followed.is_some());
    for (name, value) in settings
        .into_iter()
        .chain(of_version.map(|(name, value)| (name, value.to_owned())))
        .chain(facts.followed.into_iter().flat_map(of_standby))
    {
        command.arg("-c").arg(format!("{name}={value}"));
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What stands on the command line cannot be changed by anything a user does, so the attempt gets an error.
    #[test]
    fn everything_on_the_command_line_is_refused_to_users() {
        let config = serde_json::from_value(serde_json::json!({
            "name": "instance-1",
            "directory": "/cluster",
            "listen_address": "127.0.0.1",
            "port": 5433,
            "cluster": "00",
            "cluster_secret_file": "/cluster/secrets/cluster",
            "password_file": "/cluster/secrets/password",
            "control_socket": "/cluster/run/control",
            "postgresql_bin": "/bin",
            "storage": [],
        }));
        let config: InstanceConfig = config.expect("every field without a default is there");
        let facts = StartFacts {
            volume: VolumeId::from_bytes([1; 16]),
            start: Lsn::ZERO,
            synchronous_name: "quorum",
            user_preload_libraries: "",
            cache_memory: "",
            cache_disk: "",
            followed: None,
        };
        let command = command(&config, &facts);
        let arguments: Vec<&str> = command.get_args().filter_map(|argument| argument.to_str()).collect();
        let settings: Vec<&str> = arguments
            .windows(2)
            .filter(|pair| pair[0] == "-c")
            .filter_map(|pair| pair[1].split_once('=').map(|(name, _)| name))
            .collect();
        assert!(20 < settings.len(), "{arguments:?}");
        // Ours is merged with those that users name.
        for setting in settings.into_iter().filter(|setting| *setting != PRELOAD) {
            assert!(refusal(setting).is_some(), "{setting} is set, but nobody is told");
        }
    }

    #[test]
    fn our_library_comes_first_and_once() {
        for (users, all) in [
            ("", "borealis"),
            ("pg_stat_statements", "borealis,pg_stat_statements"),
            (
                " auto_explain , pg_stat_statements,",
                "borealis,auto_explain,pg_stat_statements",
            ),
            ("borealis,pg_stat_statements", "borealis,pg_stat_statements"),
            ("pg_stat_statements, \"borealis\"", "borealis,pg_stat_statements"),
            ("\"/a,b/c\",d,d", "borealis,\"/a,b/c\",d"),
        ] {
            assert_eq!(preloaded(users), all, "{users}");
        }
    }
}
