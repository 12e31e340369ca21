//! The tables of `docs/reference/limits.md` and `docs/reference/settings.md`: made from the types that hold limits and settings, and held to them
//! by a test.
//!
//! A page is written by hand but for what stands between two marks, `<!-- made from the types: NAME -->` and
//! `<!-- end: NAME -->`. A setting without a word here, or a word here without its setting, fails the test, too.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::path::Path;
use std::time::Duration;

use compute::config::READERS_MAX;
use compute_postgresql::settings::OWNED;
use global_state::config as global;
use pg_settings::library::{OVERLAY_KIB, READAHEAD_BLOCKS, RELATION_SIZES, SPILL_MIB};
use serde::Serialize;
use serde_json::{Value, json};
use storage_node::StorageConfig;
use volume::stripes::{Geometry, STRIPES_BEYOND_SIZE};

use cluster_config::layout::{CLUSTERS_MAX, DIRECTORY_BYTES_MAX, ENDPOINTS_MAX};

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

const INSTANCE: &[Setting] = &[
    (
        "limits.window_bytes_max",
        "WAL that is sent but not durable yet",
        "Commits wait.",
    ),
    (
        "limits.small_flushes_max",
        "Flushes below 32 KiB in flight. Between hosts, the default follows the round trip.",
        "Commits are grouped into the next flush.",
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
        "Time for one segment to return a page. Between hosts, the default follows the round trip.",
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

/// A number in the unit that the end of its name tells.
fn quantity(name: &str, number: u64) -> String {
    if name.contains("bytes_per_second") {
        format!("{}/s", size(number))
    } else if name.contains("_bytes") {
        size(number)
    } else if name.contains("_ms") {
        time(Duration::from_millis(number))
    } else if name.contains("_seconds") {
        time(Duration::from_secs(number))
    } else if name.contains("_percent") {
        format!("{number}%")
    } else {
        number.to_string()
    }
}

fn size(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let unit = units
        .into_iter()
        .find(|(shift, _)| bytes != 0 && bytes.is_multiple_of(1 << shift));
    unit.map_or_else(
        || format!("{bytes} bytes"),
        |(shift, unit)| format!("{} {unit}", bytes >> shift),
    )
}

fn time(time: Duration) -> String {
    let units = [(3_600_000, "h"), (60_000, "min"), (1000, "s")];
    let millis = time.as_millis();
    let unit = units
        .into_iter()
        .find(|(unit, _)| millis != 0 && millis.is_multiple_of(*unit));
    unit.map_or_else(
        || format!("{millis} ms"),
        |(length, unit)| format!("{} {unit}", millis / length),
    )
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
            "RELATION_SIZES",
            format!("{} forks", RELATION_SIZES.default),
            "Relation size cache",
            "Sizes that the volume has are evicted. If there are none, the statement fails with SQLSTATE 53200.",
        ),
        (
            "READAHEAD_BLOCKS",
            READAHEAD_BLOCKS.default.to_string(),
            "Pages read ahead of a scan",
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
    table
}

/// What nobody sets, or only the command line does.
fn fixed() -> String {
    let node = storage();
    let share = |part: u64| format!("`memory_bytes` / {}", node.memory_bytes / part);
    let page = units::PAGE_BYTES as u64;
    let group = size(Geometry::DEFAULT.group_blocks * page);
    let stripe = size(u64::from(Geometry::DEFAULT.stripe_blocks) * page);
    let rows = [
        (
            "Size of a protection group (`up --group-size`, fixed at creation)",
            group,
            "A protection group is added before the limit is reached.",
        ),
        (
            "WAL in flight to a secondary region, or waiting in its receiver",
            size(volume::replication::WINDOW_BYTES),
            "Further WAL waits in the primary region's journals.",
        ),
        (
            "Size of a stripe (`up --stripe-size`, fixed at creation)",
            stripe,
            "The file continues in another stripe.",
        ),
        (
            "Segments of a protection group (`up --segments`)",
            "3 full and 3 tail segments".to_owned(),
            "Tail segments store only WAL, and retain it until every full segment has it. With `full`, or by default on six disks, all six store pages.",
        ),
        (
            "Total capacity of the stripes in a protection group",
            format!("{STRIPES_BEYOND_SIZE} times its size"),
            "Further stripes are placed in another protection group.",
        ),
        (
            "Regions of a global database",
            global::REGIONS_MAX.to_string(),
            "Another region is refused.",
        ),
        (
            "Silence of a region",
            time(global::SILENCE_MAX),
            "The region is reported as unreachable.",
        ),
        (
            "Silence of a region whose readers send `hot_standby_feedback`",
            time(global::FEEDBACK_TIME_MAX),
            "The feedback no longer applies.",
        ),
        (
            "Silence of a region for which WAL and page versions are retained",
            time(global::HOLD_TIME_MAX),
            "The region has to catch up from page versions.",
        ),
        (
            "RPO of a global database",
            format!("1 to {} s", control_api::global::RPO_SECONDS_MAX),
            "The change is refused.",
        ),
        (
            "WAL that the primary writes during one seeding or catch-up",
            size(global::TRANSFER_HOLD_BYTES_MAX),
            "The transfer starts again once the GC horizon has passed it.",
        ),
        (
            "Download for seeding or a catch-up, in a second (`global-transfer-rate`)",
            size(compute::config::TRANSFER_BYTES_PER_SECOND_DEFAULT),
            "The transfer is throttled.",
        ),
        (
            "Lag of the target of a switchover",
            time(global::SWITCHOVER_LAG_MAX),
            "The switchover is refused.",
        ),
        (
            "Time without progress in a switchover",
            time(global::SWITCHOVER_STALL_MAX),
            "The switchover is cancelled.",
        ),
        (
            "Term of the writer's read lease, on several hosts",
            format!("{} s", wire_format::lease::LEASE_TERM.as_secs_f64()),
            "Statements wait until a read quorum renews it, and another host may replace the writer.",
        ),
        (
            "Concurrent segment rebuilds",
            volume::holder::CHANGES_MAX.to_string(),
            "Further rebuilds wait.",
        ),
        (
            "Minimum free disk space for a new segment",
            size(volume::placement::DISK_FREE_BYTES_MIN),
            "The segment is placed on another node.",
        ),
        (
            "Hosts",
            operations::membership::HOSTS_MAX.to_string(),
            "The join is refused.",
        ),
        (
            "Regions that are peers of each other",
            cluster_config::regions::SHARES_COUNT.to_string(),
            "The join is refused.",
        ),
        ("Readers", READERS_MAX.to_string(), "The request is refused."),
        (
            "Cooldown of reader autoscaling",
            format!("{} h", control_api::scaling::COOLDOWN_SECONDS_MAX / 3600),
            "The request is refused.",
        ),
        (
            "Time for which autoscaling waits for a reader's sessions to leave",
            format!("{} min", scaling::readers::DRAIN_TIMEOUT.as_secs() / 60),
            "The reader is kept.",
        ),
        (
            "Additional clusters in a directory",
            CLUSTERS_MAX.to_string(),
            "The request is refused.",
        ),
        (
            "Timelines abandoned by backtracks",
            metadata_store::ABANDONED_VOLUMES_MAX.to_string(),
            "The oldest is deleted.",
        ),
        (
            "Previous passwords of an account in their grace period",
            control_api::instances::PREVIOUS_PASSWORDS_MAX.to_string(),
            "The oldest is refused.",
        ),
        (
            "Grace period of a password",
            format!("{} days", control_api::instances::GRACE_SECONDS_MAX / 86_400),
            "The request is refused.",
        ),
        (
            "Time between scheduled password rotations",
            format!(
                "{} days",
                control_api::instances::ROTATION_INTERVAL_SECONDS_MAX / 86_400
            ),
            "The request is refused.",
        ),
        ("Custom endpoints", ENDPOINTS_MAX.to_string(), "The request is refused."),
        (
            "Replica lag of a failover target, in WAL",
            size(planner::failover::REPLAY_BACKLOG_MAX.0),
            "The reader is not promoted.",
        ),
        (
            "Unfinished handshakes at a gateway",
            gateway::config::HANDSHAKES_MAX.to_string(),
            "The address with the most loses its oldest one.",
        ),
        (
            "Concurrent join requests at a gateway",
            gateway::config::JOINS_MAX.to_string(),
            "The address with the most loses its oldest one.",
        ),
        (
            "Connections of other regions that a gateway relays",
            gateway::config::FOREIGN_MAX.to_string(),
            "Further connections are closed.",
        ),
        (
            "Connections through one forwarded socket",
            gateway::config::FORWARDS_MAX.to_string(),
            "Further connections wait.",
        ),
        (
            "A request to AWS KMS or Vault",
            time(key_service::config::REQUEST_TIMEOUT),
            "The master key counts as unavailable.",
        ),
        (
            "A response of AWS KMS or Vault",
            size(key_service::config::RESPONSE_BYTES_MAX),
            "It is refused.",
        ),
        (
            "A master key's file or credentials file",
            size(key_service::config::FILE_BYTES_MAX),
            "It is refused.",
        ),
        (
            "A master key's name",
            size(key_service::config::NAME_BYTES_MAX as u64),
            "It is refused.",
        ),
        (
            "Silence of another host's gateway",
            time(gateway::config::SILENCE_MAX),
            "Forwarded connections to that host are closed.",
        ),
        (
            "Access keys",
            cluster_config::access_keys::KEYS_MAX.to_string(),
            "The request is refused.",
        ),
        (
            "Clusters, users and actions that an access key lists",
            format!(
                "{}, of {} bytes each",
                control_api::access::PATTERNS_MAX,
                control_api::access::PATTERN_BYTES_MAX
            ),
            "The request is refused.",
        ),
        (
            "Length of an IAM authentication token",
            format!("{} bytes", login_messages::TOKEN_BYTES_MAX),
            "The login is refused.",
        ),
        (
            "Age of an IAM authentication token",
            time(sigv4::token::LIFETIME_MAX.unsigned_abs()),
            "The login is refused.",
        ),
        (
            "DB proxies in the RDS API",
            format!(
                "{}, each with {} additional endpoints and {} of `Auth`",
                api_server::config::PROXIES_MAX,
                api_server::config::PROXY_ENDPOINTS_MAX,
                size(api_server::config::PROXY_AUTH_BYTES_MAX as u64)
            ),
            "The request is refused.",
        ),
        (
            "Connections to the API process",
            api_server::config::CONNECTIONS_MAX.to_string(),
            "Further connections wait.",
        ),
        (
            "Body of an API request",
            size(api_server::config::BODY_BYTES_MAX as u64),
            "The request is refused.",
        ),
        (
            "Wait for the headers or the body of an API request",
            time(api_server::config::REQUEST_TIMEOUT),
            "The connection is closed.",
        ),
        (
            "Retention period",
            time(volume::retention::WINDOW_MAX),
            "The request is refused.",
        ),
        (
            "Catalog entries of one WAL record (a prepared transaction's state, or about 20 bytes for each dropped relation fork)",
            size(wire_format::frame::FRAME_BYTES_MAX as u64),
            "The writer restarts without the record.",
        ),
        (
            "Layer index cache of a storage node (plus 64 bytes for every 128 blocks of 16 KiB)",
            share(node.store().index_cache_bytes_max as u64),
            "Indexes are evicted and read again on demand.",
        ),
        (
            "Disk space that re-encryption leaves free",
            size(node.store().reencryption_reserve_bytes()),
            "It waits, and `borealis encryption` says how much it needs.",
        ),
        (
            "WAL queued for a storage node's journal",
            share(node.waiting_log_bytes().into()),
            "The node stops reading from its connections.",
        ),
        (
            "Scan requests waiting in a storage node",
            storage_node::config::SCAN_QUEUE_MAX.to_string(),
            "Another storage node or the instance evaluates the pages.",
        ),
        (
            "Scan threads of a storage node",
            format!(
                "half of the CPUs; {} to {} with the default `memory_bytes`",
                node.scan_threads_max(1),
                node.scan_threads_max(usize::MAX)
            ),
            "Further scan requests wait.",
        ),
        (
            "Duration of a scan request",
            time(storage_node::config::SCAN_TIME_MAX),
            "The remaining pages are requested again.",
        ),
        (
            "Scan programs and filters cached in a storage node",
            format!(
                "{} scans, and {}",
                storage_node::config::SCAN_CONTEXTS_MAX,
                share(node.scan_context_bytes().into())
            ),
            "The least recently used are evicted, and sent again when they are needed.",
        ),
        (
            "Scan results that a storage node has not sent yet",
            share(node.scan_answer_bytes().into()),
            "Another storage node or the instance evaluates the pages.",
        ),
        (
            "Handshake with a storage node",
            format!(
                "{}, and {} per message",
                time(storage_node::GREETING_LIMIT),
                size(wire_format::frame::HELLO_BYTES_MAX as u64)
            ),
            "The connection is closed.",
        ),
        (
            "Connections to the control process",
            format!(
                "{}, each idle for at most {}",
                metadata_store::CONNECTIONS_MAX,
                time(metadata_store::SILENCE_MAX)
            ),
            "Further connections wait.",
        ),
        (
            "Capacity of a serverless instance",
            format!(
                "{} to {} ACU",
                control_api::scaling::Acu::MIN,
                control_api::scaling::Acu::MAX
            ),
            "The range is refused.",
        ),
        (
            "Idle time before a pause",
            format!("1 s to {} h", control_api::scaling::PAUSE_AFTER_SECONDS_MAX / 3600),
            "The time is refused.",
        ),
        (
            "Concurrent requests to the agent",
            format!(
                "{}, each of at most {}",
                agent::ORDERS_MAX,
                size(agent::ORDER_BYTES_MAX)
            ),
            "The request is refused.",
        ),
        (
            "Time between two tests of a master key",
            format!(
                "{} s, or {} s after a failure",
                agent::KEY_CHECK_INTERVAL.as_secs(),
                agent::KEY_RETRY_PAUSE.as_secs()
            ),
            "Running clusters continue without the key, and starting ones wait.",
        ),
        (
            "Restart delay of a daemon that fails repeatedly",
            format!(
                "{}, doubling to {}",
                time(supervision::PAUSE_MIN),
                time(supervision::PAUSE_MAX)
            ),
            "",
        ),
        (
            "Retry delay when PostgreSQL fails to start",
            format!("up to {}", time(compute::PAUSE_LONG_MAX)),
            "",
        ),
        (
            "Log files of a daemon (`BOREALIS_LOG` sets the log level)",
            format!(
                "{} files of {}",
                telemetry::FILES_KEPT + 1,
                size(telemetry::FILE_BYTES_MAX)
            ),
            "The oldest file is deleted.",
        ),
        (
            "Ports of the daemons, two for each (`up --ports FIRST-LAST`)",
            format!(
                "from {} up to the ephemeral port range",
                cluster_config::setup::ports::PORT_MIN
            ),
            "Starting another daemon fails with an error.",
        ),
        (
            "Audit log of a host (`audit-max-size`)",
            size(audit_log::config::LOG_BYTES_DEFAULT),
            "The oldest entries are deleted early, with an event.",
        ),
        (
            "Audit entries that a daemon queues",
            audit_log::config::QUEUE_ENTRIES_MAX.to_string(),
            "Further entries are lost and counted.",
        ),
        (
            "Refusals that a daemon audits in a burst",
            audit_log::config::REFUSALS_BURST_MAX.to_string(),
            "One refusal is recorded each second, and the others are counted.",
        ),
        (
            "Statement in the audit log",
            size(audit_log::config::STATEMENT_BYTES_MAX as u64),
            "The statement is truncated.",
        ),
        (
            "Path length of the cluster directory",
            format!("{} bytes", DIRECTORY_BYTES_MAX),
            "`up` refuses the directory, because Unix socket paths are limited.",
        ),
    ];
    let mut table = "| Resource | Limit | At the limit |\n|---|---|---|\n".to_owned();
    for (what, limit, beyond) in rows {
        writeln!(table, "| {what} | {limit} | {beyond} |").expect("a string");
    }
    table
}

/// What Borealis sets in PostgreSQL, one row for each reason.
fn owned() -> String {
    let mut table = "| Setting | Why Borealis sets it |\n|---|---|\n".to_owned();
    for settings in OWNED.chunk_by(|one, next| one.reason == next.reason) {
        let names: Vec<String> = settings.iter().map(|setting| format!("`{}`", setting.name)).collect();
        writeln!(table, "| {} | {} |", names.join(", "), settings[0].reason).expect("a string");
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
        (
            "instances",
            table(&json!({ "limits": compute::config::Limits::default() }), INSTANCE),
        ),
        ("the proxy", table(&proxy(), PROXY)),
        ("the library", library()),
        ("what is fixed", fixed()),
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

#[test]
fn quantities_have_the_unit_of_their_name() {
    let shown = [
        ("a_bytes_max", 64 << 20),
        ("b_ms", 100),
        ("c_ms_max", 20_000),
        ("d_seconds", 600),
        ("e_bytes_per_second", 1536),
    ]
    .map(|(name, number)| quantity(name, number));
    assert_eq!(shown, ["64 MiB", "100 ms", "20 s", "10 min", "1536 bytes/s"]);
}
