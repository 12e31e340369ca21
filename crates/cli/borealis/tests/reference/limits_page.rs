//! The tables of `docs/reference/limits.md` and `docs/reference/settings.md`: made from the types that hold limits and settings, and held to them
//! by a test.
//!
//! A page is written by hand but for what stands between two marks, `<!-- made from the types: NAME -->` and
//! `<!-- end: NAME -->`. A setting without a word here, or a word here without its setting, fails the test, too.

mod fixed;
mod integrations;
mod mariadb_readers;
mod parallel_query;
mod quantities;

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;

use compute_postgresql::settings::OWNED;
use pg_settings::library::{OVERLAY_KIB, READAHEAD_BLOCKS, RELATION_SIZES, SPILL_MIB};
use pg_settings::logical_replication::RETENTION_MIB;
use pg_slots::config as slots;
use serde::Serialize;
use serde_json::{Value, json};
use storage_node::StorageConfig;

use quantities::{quantity, size};

/// With it in the environment the pages are written, not compared: `cargo xtask limits`.
const RENEW: &str = "BOREALIS_RENEW_LIMITS_PAGE";

/// A setting of a daemon: its key, what it bounds, and what happens beyond it.
type Setting = (&'static str, &'static str, &'static str);

const STORAGE: &[Setting] = &[
    (
        "memory_bytes",
        "Memory of the node (at least 64 MiB)",
        "Incoming WAL waits for a memtable flush.",
    ),
    (
        "journal_retained_bytes_max",
        "Journal retained for unavailable segments and lagging regions",
        "One that lags further catches up from layer files. For a connected region, the journal may grow by another 50%.",
    ),
    (
        "repair_bytes_per_second_busy",
        "Rebuild and catch-up traffic while the node receives WAL",
        "The work is throttled.",
    ),
    (
        "connections_max",
        "Connections from instances and peers, each of which opens several",
        "Further connections are refused.",
    ),
    ("scrub_interval_seconds", "Time between scrubs", ""),
    (
        "scrub_bytes_per_second",
        "Read rate of a scrub",
        "The work is throttled.",
    ),
];

const CONTROL: &[Setting] = &[
    (
        "replace_after_seconds",
        "Time for which a storage node may be unreachable (`up --replace-after`)",
        "Its segments are rebuilt on a spare node in its zone. Without a spare, `status` reports the missing segments.",
    ),
    (
        "heat.free_percent_min",
        "Minimum free disk space (`up --heat off` disables rebalancing)",
        "The segments move one at a time to a clearly better disk in their zone, if there is one.",
    ),
    (
        "heat.slow_factor",
        "Sync latency of a disk, as a multiple of the other disks' median (at least 10 ms)",
        "The segments move if the latency persists.",
    ),
    ("heat.slow_seconds", "Time for which the latency must persist", ""),
    (
        "heat.pause_seconds",
        "Minimum time between the starts of two rebalancing moves",
        "The next move waits.",
    ),
];

/// Includes the default that a settings file omits.
fn instance_defaults() -> Value {
    let limits = compute::config::Limits::default();
    let mut defaults = json!({ "limits": limits });
    defaults["limits"]["commit_delay_ms_max"] = limits.commit_delay_ms_max.into();
    defaults
}

const INSTANCE: &[Setting] = &[
    (
        "limits.window_bytes_max",
        "WAL that is sent but not durable yet",
        "Commits wait.",
    ),
    (
        "limits.small_flushes_max",
        "Flushes below 32 KiB in flight. Between hosts, the default follows the round trip unless `limits.follow_round_trip` is `false`.",
        "Commits are grouped into the next flush.",
    ),
    (
        "limits.commit_delay_ms_max",
        "Delay by which a busy PostgreSQL writer groups concurrent commits. 0 disables it.",
        "The flush is sent.",
    ),
    (
        "limits.full_lag_ms_max",
        "Mean lag of the slowest full segment while small flushes to tail segments are batched for 50 ms",
        "Tail segments receive every flush immediately.",
    ),
    (
        "limits.flush_bytes_max",
        "WAL in one flush",
        "A longer record is split.",
    ),
    (
        "limits.retained_bytes_max",
        "Flushes retained for lagging segments",
        "The segment catches up from its peers.",
    ),
    (
        "limits.readahead_pages_max",
        "Pages read ahead and not requested yet",
        "Read-ahead pauses.",
    ),
    (
        "limits.read_threads_max",
        "Threads that read pages for the server, and no more than CPUs",
        "Its connections share them.",
    ),
    (
        "limits.backends_max",
        "Backends connected to the page broker",
        "Further backends get an error.",
    ),
    (
        "limits.stop_ms_max",
        "Duration of a clean shutdown",
        "The database server is killed.",
    ),
    (
        "limits.opening_ms_max",
        "Duration of volume recovery",
        "Volume recovery restarts.",
    ),
    (
        "limits.page_read_ms_max",
        "Duration of a page read, including retries on other segments",
        "The query fails with SQLSTATE 58030.",
    ),
    (
        "limits.hedge_ms",
        "Time for one segment to return a page. Between hosts, the default follows the round trip unless `limits.follow_round_trip` is `false`.",
        "The read is also sent to a second segment (1 s later if the first is fetching from a backup).",
    ),
    (
        "limits.hold_lease_ms",
        "Time for which a reader may be unreachable",
        "The reader restarts from the current state of the volume.",
    ),
    (
        "limits.hold_bytes_max",
        "Replica lag of a reader or a secondary region, in WAL",
        "The reader restarts from the current state of the volume. Nothing more is retained for the region.",
    ),
    (
        "limits.promotion_ms_max",
        "Duration of a promotion",
        "PostgreSQL restarts.",
    ),
];

const PROXY: &[Setting] = &[
    (
        "connections_max",
        "Client connections to the cluster endpoint",
        "The connection is refused with SQLSTATE 53300.",
    ),
    (
        "hold_ms_max",
        "Time for which a client waits for a writer",
        "The connection is refused with SQLSTATE 57P03.",
    ),
    (
        "wait_ms_max",
        "Time for which a client waits for a backend",
        "The connection is closed with SQLSTATE 53300.",
    ),
    ("idle_ms_max", "Idle time of a pooled backend", "The backend exits."),
];

/// The defaults of a configuration, by their keys; those of a part of it are `PART.KEY`.
fn defaults(config: &impl Serialize) -> BTreeMap<String, Value> {
    let Ok(Value::Object(all)) = serde_json::to_value(config) else {
        panic!("a configuration is an object");
    };
    let flat = all.into_iter().flat_map(|(key, value)| match value {
        Value::Object(part) => part
            .into_iter()
            .map(|(name, value)| (format!("{key}.{name}"), value))
            .collect(),
        value => vec![(key, value)],
    });
    flat.collect()
}

/// A table of the settings that are numbers. Every one of them has its words, and words are of nothing else.
fn table(config: &impl Serialize, settings: &[Setting]) -> String {
    let mut defaults = defaults(config);
    defaults.retain(|_, value| value.is_number());
    let mut table = "| Setting | Default | What it limits | At the limit |\n|---|---|---|---|\n".to_owned();
    for (key, what, beyond) in settings {
        let default = defaults.remove(*key).and_then(|value| value.as_u64());
        let default = default.unwrap_or_else(|| panic!("{key} is no setting"));
        writeln!(table, "| `{key}` | {} | {what} | {beyond} |", quantity(key, default)).expect("a string");
    }
    assert!(
        defaults.is_empty(),
        "settings without a description in limits_page.rs: {defaults:?}"
    );
    table
}

/// A node with all settings at their defaults.
fn storage() -> StorageConfig {
    let given =
        json!({ "name": "", "zone": "", "directory": "", "listen": "", "cluster": "", "cluster_secret_file": "" });
    serde_json::from_value(given).expect("everything else has a default")
}

fn proxy() -> proxy::ProxyConfig {
    serde_json::from_value(json!({ "listen": "", "control_socket": "" })).expect("everything else has a default")
}

/// The library's settings, by the names that `up` takes them from.
fn library() -> String {
    let rows = [
        (
            "CACHE_SIZE",
            "25% of the host's memory above 2 GiB".to_owned(),
            "Page cache in memory, in addition to shared buffers",
            "The least recently used pages are evicted.",
        ),
        (
            "CACHE_DISK_SIZE",
            "0, or the value of `up --cache-disk`".to_owned(),
            "Page cache on disk",
            "The least recently used pages are evicted.",
        ),
        (
            "OVERLAY_SIZE",
            size(u64::from(OVERLAY_KIB.default.unsigned_abs()) << 10),
            "Overlay in memory for pages that are not in the volume yet",
            "Pages are written to the spill file.",
        ),
        (
            "SPILL_SIZE_MAX",
            size(u64::from(SPILL_MIB.default.unsigned_abs()) << 20),
            "Spill file",
            "The writer waits for the volume, then fails with SQLSTATE 53100.",
        ),
        (
            "MAX_SLOT_WAL_KEEP_SIZE",
            size(u64::from(RETENTION_MIB.default.unsigned_abs()) << 20),
            "WAL that a logical replication slot retains",
            "The slot is invalidated.",
        ),
        (
            "RELATION_SIZES",
            format!("{} forks", RELATION_SIZES.default),
            "Relation size cache",
            "Sizes that the volume has are evicted. If there are none, the statement fails with SQLSTATE 53200.",
        ),
        (
            "READAHEAD_BLOCKS",
            READAHEAD_BLOCKS.default.to_string(),
            "Pages that a scan requests at a time; 1 turns read-ahead and the prefetching of index scans off",
            "Further pages are read on demand.",
        ),
    ];
    let mut table = "| Variable | Default | What it limits | At the limit |\n|---|---|---|---|\n".to_owned();
    for (name, default, what, beyond) in rows {
        writeln!(
            table,
            "| `BOREALIS_PG_BOREALIS_{name}` | {default} | {what} | {beyond} |"
        )
        .expect("a string");
    }
    table + &logical_replication()
}

fn logical_replication() -> String {
    format!(
        "\n| Logical replication | Limit | At the limit |\n|---|---|---|\n\
         | Slots | {} | The next one is refused with SQLSTATE 53400. |\n\
         | Connections, including those of the instance process | {} | The next one is refused with SQLSTATE 53300. |\n\
         | WAL that a slot keeps on the writer's disk | {} | Older WAL is read from the volume. |\n\
         | Mappings of rewritten catalogs that a slot needs | {} | The slot is invalidated. |\n",
        slots::SLOTS_MAX,
        slots::CONNECTIONS_MAX,
        size(slots::LOCAL_WAL_BYTES_MAX),
        size(slots::MAPPING_BYTES_MAX),
    )
}

/// What Borealis sets in PostgreSQL, one row for each reason.
fn owned() -> String {
    let mut table = "| Setting | Why Borealis sets it |\n|---|---|\n".to_owned();
    for settings in OWNED.chunk_by(|one, next| one.reason == next.reason) {
        let names: Vec<String> = settings.iter().map(|setting| format!("`{}`", setting.name)).collect();
        writeln!(table, "| {} | {} |", names.join(", "), settings[0].reason).expect("a string");
    }
    for (since, setting, _) in pg_settings::version::OWNED_SINCE {
        writeln!(
            table,
            "| `{}` (from version {since}) | {} |",
            setting.name, setting.reason
        )
        .expect("a string");
    }
    table
}

/// The page with its parts as they should be.
fn renewed(page: &str, parts: &[(&str, String)]) -> String {
    let mut page = page.to_owned();
    for (name, part) in parts {
        let (first, last) = (
            format!("<!-- made from the types: {name} -->\n"),
            format!("<!-- end: {name} -->\n"),
        );
        let begin = page.find(&first).unwrap_or_else(|| panic!("no mark for {name}")) + first.len();
        let end = page.find(&last).unwrap_or_else(|| panic!("no end of {name}"));
        page.replace_range(begin..end, &format!("\n{part}\n"));
    }
    page
}

#[test]
fn the_pages_list_every_limit_and_every_owned_setting() {
    let limits = [
        ("storage nodes", table(&storage(), STORAGE)),
        (
            "the control process",
            table(&metadata_store::ControlConfig::default(), CONTROL),
        ),
        ("instances", table(&instance_defaults(), INSTANCE)),
        ("the proxy", table(&proxy(), PROXY)),
        ("the library", library()),
        ("what is fixed", fixed::table(&fixed::rows(&storage()))),
        ("integrations", fixed::table(&integrations::rows())),
        ("MariaDB readers", fixed::table(&mariadb_readers::rows())),
        ("parallel query", fixed::table(&parallel_query::rows(&storage()))),
    ];
    let settings = [("owned settings", owned())];
    for (name, parts) in [("limits.md", &limits[..]), ("settings.md", &settings[..])] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../../docs/reference")
            .join(name);
        let written = std::fs::read_to_string(&path).expect("the page is there");
        let page = renewed(&written, parts);
        if std::env::var_os(RENEW).is_some() {
            std::fs::write(&path, page).expect("the page can be written");
        } else {
            assert!(
                page == written,
                "docs/reference/{name} is stale: `cargo xtask limits` writes it"
            );
        }
    }
}
