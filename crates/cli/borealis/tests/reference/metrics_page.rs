//! `docs/reference/metrics.md`, the operator's page: made from the declarations of the metrics, and held to them by a test.

use std::fmt::Write;
use std::path::{Path, PathBuf};

use telemetry::metrics::{Description, Kind, PROCESS, Table, Unit};

/// With it in the environment the page is written, not compared: `cargo xtask metrics`.
const RENEW: &str = "BOREALIS_RENEW_METRICS_PAGE";

const BEGINNING: &str = "\
# Metrics

*`cargo xtask metrics` generates this page from the declarations in the code. Do not edit it by hand.*

Every daemon serves its metrics in the Prometheus text format. [Monitoring](../monitoring/monitoring.md#metrics) explains how to scrape
them, and recommends alerts.

A histogram `NAME` is exposed as `NAME_bucket` (with the label `le`), `NAME_sum` and `NAME_count`.
";

/// Every daemon, and its table.
fn chapters() -> [(&'static str, &'static Table); 9] {
    [
        ("Storage nodes", storage_node::metrics::STORAGE),
        ("Instances", compute::metrics::INSTANCE),
        ("The control process", metadata_store::metrics::CONTROL),
        ("The proxy", proxy::metrics::PROXY),
        ("The backup process", backup_service::metrics::BACKUP),
        ("The gateway", gateway::metrics::GATEWAY),
        ("The API process", api_server::metrics::API),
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
    page + &history()
}

fn history() -> String {
    let mut chapter =
        "\n## Metric history\n\n| Metric | Namespace | Scope | Unit | Description |\n|---|---|---|---|---|\n"
            .to_owned();
    for metric in control_api::monitoring::Metric::ALL {
        let (name, namespace, scope) = (metric.name(), metric.namespace(), metric.scope());
        let (unit, description) = (control_api::word(&metric.unit()), metric.description());
        writeln!(
            chapter,
            "| `{name}` | `{namespace}` | {scope:?} | {unit} | {description} |"
        )
        .expect("a string");
    }
    chapter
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
        let is_duration = name.contains("_seconds") && !name.contains("_acu_seconds");
        assert_eq!(is_duration, unit == Unit::Nanoseconds, "{name}");
        assert!(help.ends_with('.') && !help.contains('|'), "{name}: {help}");
    }
}
