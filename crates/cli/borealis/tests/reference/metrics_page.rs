//! `docs/reference/metrics.md`, the operator's page: made from the declarations of the metrics, and held to them by a test.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use telemetry::metrics::{Description, Kind, PROCESS, Table, Unit};

/// With it in the environment the page is written, not compared: `cargo xtask metrics`.
const RENEW: &str = "BOREALIS_RENEW_METRICS_PAGE";

const BEGINNING: &str = "\
# Metrics

*`cargo xtask metrics` generates this page from the declarations in the code. Do not edit it by hand.*

Every daemon serves its metrics in the Prometheus text format at `GET /metrics`, on a loopback port of its own.
`borealis status --json` reports the addresses in the field `metrics` of each storage node, each instance, `control`, `proxy`,
`backup` and `agent`. They do not change during the life of the cluster. The endpoints require no authentication and expose no
user names, client addresses or statements. Counters are reset when a process restarts.

```console
$ curl -s http://$(borealis status --json | jq -r .storage[0].metrics)/metrics
$ borealis status --json | jq '[.. | .metrics? | strings]'   # the targets, for Prometheus' `file_sd_configs`
```

Start with these alerts:

| Expression | Meaning |
|---|---|
| `volume_quorum == 0` | A quorum is lost. Commits wait, or volume recovery cannot complete. |
| `instance_available == 0` | The database server is not running. |
| `storage_segments{state=~\"stranded\\|damaged\"} > 0` | A segment is far behind or has lost data. |
| `storage_journal_stopped == 1` | A storage node has stopped accepting WAL. |
| `storage_disk_free_bytes / storage_disk_size_bytes < 0.1` | A disk is nearly full. |
| `agent_daemon_failing == 1` | A daemon fails repeatedly. |
| `backup_age_seconds > 120` | Recent commits cannot be restored from the backup. |
| `backup_lag_bytes / backup_backlog_limit_bytes > 0.5` | The backup lags so far that a gap may result. |
| `backup_gaps > 0 or backup_failing == 1` | A period cannot be restored, or the backup is failing. |
| `rate(storage_fetches_failed_total[5m]) > 0` | A restored cluster cannot fetch data from its backup. |
| `histogram_quantile(0.99, rate(volume_commit_seconds_bucket[5m])) > 0.1` | The p99 commit latency exceeds 100 ms. |

The write amplification of a node is the layer data that it writes for each byte of WAL, plus one for the journal:
`sum without (from) (rate(storage_layer_written_bytes_total[1h])) / rate(storage_log_append_bytes_sum[1h]) + 1`.

A histogram `NAME` is exposed as `NAME_bucket` (with the label `le`), `NAME_sum` and `NAME_count`.
";

/// Every daemon, and its table.
fn chapters() -> [(&'static str, &'static Table); 7] {
    [
        ("Storage nodes", storage_node::metrics::STORAGE),
        ("Instances", compute::metrics::INSTANCE),
        ("The control process", metadata_store::metrics::CONTROL),
        ("The proxy", proxy::metrics::PROXY),
        ("The backup process", backup_service::metrics::BACKUP),
        ("The agent", agent::metrics::AGENT),
        ("Every daemon", PROCESS),
    ]
}

fn page() -> String {
    let mut page = BEGINNING.to_owned();
    for (title, table) in chapters() {
        write!(
            page,
            "\n## {title}\n\n| Metric | Type | Labels | Description |\n|---|---|---|---|\n"
        )
        .expect("a string");
        for metric in table {
            let Description {
                name,
                kind,
                labels,
                help,
                ..
            } = metric.description();
            let labels: Vec<String> = labels.iter().map(|label| format!("`{label}`")).collect();
            let (kind, labels) = (kind.name(), labels.join(", "));
            writeln!(page, "| `{name}` | {kind} | {labels} | {help} |").expect("a string");
        }
    }
    page
}

fn path() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/reference/metrics.md")
}

#[test]
fn the_page_lists_every_metric() {
    let page = page();
    if std::env::var_os(RENEW).is_some() {
        std::fs::write(path(), &page).expect("the page can be written");
    }
    let written = std::fs::read_to_string(path()).unwrap_or_default();
    assert!(
        page == written,
        "docs/reference/metrics.md is stale: `cargo xtask metrics` writes it"
    );
}

#[test]
fn names_say_component_and_unit() {
    let mut names = std::collections::BTreeSet::new();
    for metric in chapters().into_iter().flat_map(|(_, table)| table) {
        let Description {
            name,
            kind,
            unit,
            labels,
            help,
        } = metric.description();
        assert!(names.insert(name), "{name} is declared twice");
        for word in std::iter::once(&name).chain(labels) {
            let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte == b'_';
            assert!(word.bytes().all(is_plain) && !word.is_empty(), "{word} of {name}");
        }
        assert!(
            labels.iter().all(|label| *label != "le"),
            "{name}: `le` is the histograms'"
        );
        assert_eq!(name.ends_with("_total"), kind == Kind::Counter, "{name}");
        let has_unit = name.contains("_seconds") || name.contains("_bytes");
        assert!(kind != Kind::Histogram || has_unit, "{name} is of what?");
        assert_eq!(name.contains("_seconds"), unit == Unit::Nanoseconds, "{name}");
        assert!(help.ends_with('.') && !help.contains('|'), "{name}: {help}");
    }
}
