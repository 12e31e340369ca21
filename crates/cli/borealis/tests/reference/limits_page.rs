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
use pg_settings::library::{OVERLAY_KIB, READAHEAD_BLOCKS, RELATION_SIZES, SPILL_MIB};
use serde::Serialize;
use serde_json::{Value, json};
use storage_node::StorageConfig;
use volume::stripes::{Geometry, STRIPES_BEYOND_SIZE};

use agent::failover::BEHIND_MAX;
use cluster_config::layout::{CLUSTERS_MAX, DIRECTORY_BYTES_MAX, ENDPOINTS_MAX};

/// With it in the environment the pages are written, not compared: `cargo xtask limits`.
const RENEW: &str = "BOREALIS_RENEW_LIMITS_PAGE";

/// A setting of a daemon: its key, what it bounds, and what happens beyond it.
type Setting = (&'static str, &'static str, &'static str);

const STORAGE: &[Setting] = &[
    (
        "memory_bytes",
        "memory of the node; at least 64 MiB",
        "log waits until a table is written out",
    ),
    (
        "journal_retained_bytes_max",
        "journal that is kept for copies that are away",
        "a copy further behind takes what it lacks from its peers' layers",
    ),
    (
        "repair_bytes_per_second_busy",
        "what copies that are behind, or made anew, take while log comes in",
        "it takes longer",
    ),
    (
        "connections_max",
        "connections of instances and other nodes, a few of each",
        "further ones are refused",
    ),
    (
        "scrub_interval_seconds",
        "from one reading of everything at rest to the next",
        "",
    ),
    ("scrub_bytes_per_second", "how fast that reads", "it takes longer"),
];

const CONTROL: &[Setting] = &[
    (
        "replace_after_seconds",
        "silence of a storage node before its copies are made anew (`up --replace-after`)",
        "a spare of its zone gets them, or, without one, `status` says what is missing",
    ),
    (
        "heat.free_percent_min",
        "free share of a disk (`up --heat off`: none of these)",
        "its copies move, one after the other, to a disk of their zone that is clearly better; if there is none, nothing does",
    ),
    (
        "heat.slow_factor",
        "syncs of a disk, in medians of the others', and at least 10 ms",
        "the same, if they are so slow for long enough",
    ),
    ("heat.slow_seconds", "for how long", ""),
    (
        "heat.pause_seconds",
        "from the beginning of one such move to that of the next",
        "it waits",
    ),
];

const INSTANCE: &[Setting] = &[
    (
        "limits.window_bytes_max",
        "log sent and not durable yet",
        "PostgreSQL's commits wait",
    ),
    (
        "limits.small_flushes_max",
        "flushes below 32 KiB on their way",
        "commits go with the next one",
    ),
    (
        "limits.full_lag_ms_max",
        "mean lag of the slowest full copy, while tails get small flushes every 50 ms",
        "tails get every flush at once",
    ),
    (
        "limits.flush_bytes_max",
        "log of one flush",
        "a longer record travels in pieces",
    ),
    (
        "limits.retained_bytes_max",
        "flushes kept for copies that lag",
        "the copy asks its peers",
    ),
    (
        "limits.readahead_pages_max",
        "pages read ahead, not asked for yet",
        "nothing more is read ahead",
    ),
    (
        "limits.backends_max",
        "backends at the page broker",
        "further ones get an error",
    ),
    ("limits.stop_ms_max", "PostgreSQL's clean stop", "it is killed"),
    ("limits.opening_ms_max", "opening the volume", "it begins anew"),
    (
        "limits.page_read_ms_max",
        "one page read, all copies tried",
        "the query fails with 58030",
    ),
    (
        "limits.hedge_ms",
        "one copy's time for a page",
        "a second copy is asked as well; a second later if the first waits for a backup",
    ),
    ("limits.hold_lease_ms", "silence of a reader", "it opens anew"),
    ("limits.hold_bytes_max", "log that a reader lacks", "it opens anew"),
    ("limits.promotion_ms_max", "a promotion", "PostgreSQL starts anew"),
];

const PROXY: &[Setting] = &[
    (
        "connections_max",
        "clients of the cluster endpoint",
        "refused with 53300",
    ),
    (
        "hold_ms_max",
        "a client held while there is no writer",
        "refused with 57P03",
    ),
    ("wait_ms_max", "a client's wait for a backend", "closed with 53300"),
    ("idle_ms_max", "a backend's time without a client", "it ends"),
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
    let mut table = "| setting | default | bounds | beyond it |\n|---|---|---|---|\n".to_owned();
    for (key, what, beyond) in settings {
        let default = defaults.remove(*key).and_then(|value| value.as_u64());
        let default = default.unwrap_or_else(|| panic!("{key} is no setting"));
        writeln!(table, "| `{key}` | {} | {what} | {beyond} |", quantity(key, default)).expect("a string");
    }
    assert!(
        defaults.is_empty(),
        "settings without a word in limits_page.rs: {defaults:?}"
    );
    table
}

/// A number in the unit that the end of its name tells.
fn quantity(name: &str, number: u64) -> String {
    if name.contains("bytes_per_second") {
        format!("{} a second", size(number))
    } else if name.contains("_bytes") {
        size(number)
    } else if name.contains("_ms") {
        time(Duration::from_millis(number))
    } else if name.contains("_seconds") {
        time(Duration::from_secs(number))
    } else if name.contains("_percent") {
        format!("{number} %")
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
            "a quarter of the host's memory beyond 2 GiB".to_owned(),
            "pages that were read or written, beside shared buffers",
            "those that were not used for longest are forgotten",
        ),
        (
            "CACHE_DISK_SIZE",
            "0, or as `up --cache-disk` says".to_owned(),
            "pages that the cache has no memory for",
            "those that were not used for longest are forgotten",
        ),
        (
            "OVERLAY_SIZE",
            size(u64::from(OVERLAY_KIB.default.unsigned_abs()) << 10),
            "pages that the volume does not have yet",
            "the spill file takes them",
        ),
        (
            "SPILL_SIZE_MAX",
            size(u64::from(SPILL_MIB.default.unsigned_abs()) << 20),
            "that file",
            "the writer waits for the volume, then fails with 53100",
        ),
        (
            "RELATION_SIZES",
            format!("{} forks", RELATION_SIZES.default),
            "the table of their sizes",
            "sizes that the volume has are asked for again; full of ones that it does not have yet: 53200",
        ),
        (
            "READAHEAD_BLOCKS",
            READAHEAD_BLOCKS.default.to_string(),
            "pages announced ahead of a scan",
            "they are read when they are needed",
        ),
    ];
    let mut table = "| variable | default | bounds | beyond it |\n|---|---|---|---|\n".to_owned();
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
            "size of a group (`up --group-size`, for good)",
            group,
            "the volume gets another one before",
        ),
        (
            "size of a stripe (`up --stripe-size`, for good)",
            stripe,
            "the file goes on in another one",
        ),
        (
            "segments of a group (`up --segments`, for good)",
            "three full, three tails".to_owned(),
            "tails have log only, and keep what a full one lacks until it has it; with `full` all six have pages",
        ),
        (
            "stripes of a group, were all of them full",
            format!("{STRIPES_BEYOND_SIZE} times its size"),
            "the next ones go to another group",
        ),
        (
            "copies that are made at once",
            volume::holder::CHANGES_MAX.to_string(),
            "the next ones wait",
        ),
        (
            "free bytes of a disk that may get another copy",
            size(volume::placement::DISK_FREE_BYTES_MIN),
            "another node gets it",
        ),
        ("readers", READERS_MAX.to_string(), "refused"),
        ("further clusters of a directory", CLUSTERS_MAX.to_string(), "refused"),
        (
            "histories that backtracks have left",
            metadata_store::LEFT_VOLUMES_MAX.to_string(),
            "the oldest goes",
        ),
        ("custom endpoints", ENDPOINTS_MAX.to_string(), "refused"),
        (
            "log that the next writer lacks",
            size(BEHIND_MAX.0),
            "that reader is passed over",
        ),
        ("retention window", time(volume::retention::WINDOW_MAX), "refused"),
        (
            "catalog entries of one record: a prepared transaction's state, or about 20 bytes for every fork it drops",
            size(wire_format::frame::FRAME_BYTES_MAX as u64),
            "the writer starts anew without the record",
        ),
        (
            "indexes of layers in a storage node's memory, and 64 bytes for each 128 blocks of 16 KiB",
            share(node.store().index_cache_bytes_max as u64),
            "they are read again",
        ),
        (
            "log that waits for a storage node's journal",
            share(node.waiting_log_bytes().into()),
            "its connections are not read",
        ),
        (
            "a caller's greeting to a storage node",
            format!(
                "{}, and {} a message",
                time(storage_node::GREETING_LIMIT),
                size(wire_format::frame::HELLO_BYTES_MAX as u64)
            ),
            "the connection is closed",
        ),
        (
            "connections to the control process",
            format!(
                "{}, none silent for {}",
                metadata_store::CONNECTIONS_MAX,
                time(metadata_store::SILENCE_MAX)
            ),
            "further ones wait",
        ),
        (
            "orders to the agent at once",
            format!("{}, of {}", agent::ORDERS_MAX, size(agent::ORDER_BYTES_MAX)),
            "refused",
        ),
        (
            "pause before a daemon that keeps dying is started again",
            format!(
                "{}, doubling to {}",
                time(supervision::PAUSE_MIN),
                time(supervision::PAUSE_MAX)
            ),
            "",
        ),
        (
            "pause before a PostgreSQL that cannot start is tried again",
            format!("growing to {}", time(compute::PAUSE_LONG_MAX)),
            "",
        ),
        (
            "a daemon's log (`BOREALIS_LOG` sets how much is logged)",
            format!(
                "{} files of {}",
                telemetry::FILES_KEPT + 1,
                size(telemetry::FILE_BYTES_MAX)
            ),
            "the oldest file goes",
        ),
        (
            "ports of the daemons, each takes two (`up --ports FIRST-LAST`)",
            format!(
                "from {} on, below those of outgoing connections",
                cluster_config::setup::ports::PORT_MIN
            ),
            "nothing more is started, and it says so",
        ),
        (
            "length of the cluster's directory",
            format!("{} bytes", DIRECTORY_BYTES_MAX),
            "`up` refuses it: unix sockets have short names",
        ),
    ];
    let mut table = "| what | limit | beyond it |\n|---|---|---|\n".to_owned();
    for (what, limit, beyond) in rows {
        writeln!(table, "| {what} | {limit} | {beyond} |").expect("a string");
    }
    table
}

/// What Borealis sets in PostgreSQL, one row for each reason.
fn owned() -> String {
    let mut table = "| setting | Borealis sets it: |\n|---|---|\n".to_owned();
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
fn the_pages_tell_every_limit_and_every_owned_setting() {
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
    assert_eq!(shown, ["64 MiB", "100 ms", "20 s", "10 min", "1536 bytes a second"]);
}
