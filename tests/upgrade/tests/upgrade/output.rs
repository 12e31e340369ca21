//! Every JSON field and every metric of release 0.1.0 still exists, with the same type.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use harness::{Cluster, SOON, Session, exposition};
use serde_json::{Value, json};

use crate::first_release;
use crate::recording::RELEASE_0_1_0;

/// The commands that had `--json`. The recorded output of `storage list` is `json/storage-list.json`.
const JSON_COMMANDS: [&[&str]; 6] = [
    &["status"],
    &["storage", "list"],
    &["cluster", "list"],
    &["backup"],
    &["snapshot", "list"],
    &["clients"],
];

/// The path and the type of each value in a document, such as `(".storage[].name", "string")`.
type Fields = BTreeSet<(String, &'static str)>;

fn fields(path: &str, value: &Value) -> Fields {
    let (kind, mut inner) = match value {
        Value::Null => ("null", Fields::new()),
        Value::Bool(_) => ("boolean", Fields::new()),
        Value::Number(_) => ("number", Fields::new()),
        Value::String(_) => ("string", Fields::new()),
        Value::Array(items) => {
            let items = items.iter().flat_map(|item| fields(&format!("{path}[]"), item));
            ("array", items.collect())
        }
        Value::Object(members) => {
            let members = members
                .iter()
                .flat_map(|(key, member)| fields(&format!("{path}.{key}"), member));
            ("object", members.collect())
        }
    };
    inner.insert((path.to_owned(), kind));
    inner
}

/// The released fields that are absent or have another type. A field that was null may have any type.
pub fn missing_fields(released: &Value, present: &Value) -> Vec<String> {
    let present = fields("", present);
    let is_present = |path: &str, kind: &str| {
        let mut candidates = present.iter().filter(|field| field.0 == path);
        candidates.any(|field| kind == "null" || field.1 == kind)
    };
    let missing = fields("", released)
        .into_iter()
        .filter(|(path, kind)| !is_present(path, kind));
    missing.map(|(path, kind)| format!("{path}: {kind}")).collect()
}

/// The type of each metric that any daemon of the cluster serves.
fn metrics(cluster: &Cluster) -> Result<BTreeMap<String, String>> {
    let status = cluster.status()?;
    let singles = ["agent", "backup", "control", "proxy"].map(|name| &status[name]);
    let lists = ["instances", "storage"].map(|name| &status[name][0]);
    let mut kinds = BTreeMap::new();
    for daemon in singles.into_iter().chain(lists) {
        kinds.extend(exposition::scrape(daemon["metrics"].as_str().unwrap_or_default())?.kinds);
    }
    Ok(kinds)
}

#[test]
fn released_json_fields_and_metrics_exist() -> Result<()> {
    // This is the state in which the output was recorded. A copied directory does not inherit the backup.
    let mut cluster = first_release::unpack("output")?;
    cluster.start()?;
    cluster.borealis(&["backup", "to", &format!("{}/new", first_release::repository(&cluster))])?;
    cluster.borealis(&["backup", "now"])?;
    cluster.borealis(&["snapshot", "create", "kept"])?;
    cluster.available("reader-1", "reader")?;
    let pinned = Session::open(&format!("{}?application_name=upgrade", cluster.url()))?;
    pinned.sql("CREATE TEMPORARY TABLE pinned ()")?;

    for command in JSON_COMMANDS {
        let released = serde_json::from_str(&RELEASE_0_1_0.text(&format!("json/{}.json", command.join("-")))?)?;
        // Some fields are null until a daemon has reported for the first time.
        cluster.wait_for(&format!("the released fields of {command:?}"), SOON, |cluster| {
            let missing = missing_fields(&released, &first_release::json(cluster, command)?);
            ensure!(missing.is_empty(), "missing: {missing:?}");
            Ok(true)
        })?;
    }

    let present = metrics(&cluster)?;
    let present = BTreeSet::from_iter(present.iter().map(|(name, kind)| format!("{name} {kind}")));
    let released = RELEASE_0_1_0.text("metrics.txt")?;
    let missing = Vec::from_iter(released.lines().filter(|metric| !present.contains(*metric)));
    assert!(missing.is_empty(), "missing metrics: {missing:?}");
    Ok(())
}

#[test]
fn removed_and_retyped_fields_are_found() {
    let released = json!({"nodes": [{"name": "a", "port": 1, "failure": null, "lag": null}]});
    let present = json!({"nodes": [{"name": "b", "port": "1", "failure": "disk", "id": 7}]});
    assert_eq!(
        missing_fields(&released, &present),
        [".nodes[].lag: null", ".nodes[].port: number"]
    );
}
