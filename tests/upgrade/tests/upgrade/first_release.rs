//! The stored cluster of release 0.1.0, and the contents that it must have.

use std::fs;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use serde_json::Value;

use crate::recording::RELEASE_0_1_0;

/// The port of the recorded cluster endpoint. All other recorded ports are among the next 99.
const RECORDED_PORT: u64 = 14_000;

/// Summarizes the rows by the cluster that inserted them.
pub const ROWS: &str = "SELECT split_part(label, ' ', 1), count(*), sum(id) FROM items \
    WHERE split_part(label, ' ', 2) = id::text GROUP BY 1 ORDER BY 1";
/// The result of [`ROWS`] in the snapshot. A backtrack brought 990 of these rows back.
pub const SNAPSHOT_ROWS: &str = "item|1000|500500";
/// The result of [`ROWS`] in the main cluster and at the end of its backup.
pub const MAIN_ROWS: &str = "item|1000|500500\nmain|200|220100";
const CLONE_ROWS: &str = "item|1000|500500\nstaging|100|105050";

/// Unpacks the stored cluster, which is stopped, and its backup repository.
pub fn unpack(name: &str) -> Result<Cluster> {
    let cluster = Cluster::prepare(name, &[])?;
    RELEASE_0_1_0.unpack("stored.tar.zst", &cluster.directory().with_file_name(""))?;

    // Tests run concurrently, so each moves the recorded ports into its own block.
    for name in ["cluster.json", "clusters/1/cluster.json"] {
        let file = cluster.directory().join(name);
        let mut contents = serde_json::from_slice(&fs::read(&file)?)?;
        move_ports("", &mut contents, cluster.port().into())?;
        fs::write(&file, serde_json::to_vec_pretty(&contents)?)?;
    }
    Ok(cluster)
}

fn move_ports(key: &str, value: &mut Value, first_port: u64) -> Result<()> {
    let moved = |port: u64| first_port + (port - RECORDED_PORT);
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                move_ports(key, field, first_port)?;
            }
        }
        Value::Array(items) => {
            for item in items {
                move_ports(key, item, first_port)?;
            }
        }
        Value::Number(port) if ["port", "reader_port", "first", "last"].contains(&key) => {
            *port = moved(port.as_u64().context("a port is an integer")?).into();
        }
        Value::String(address) => {
            if let Some(port) = address.strip_prefix("127.0.0.1:") {
                *address = format!("127.0.0.1:{}", moved(port.parse()?));
            }
        }
        _ => {}
    }
    Ok(())
}

/// The URL of the backup repository that [`unpack`] has put beside the cluster.
pub fn repository(cluster: &Cluster) -> String {
    format!("file://{}", cluster.directory().with_file_name("repository").display())
}

/// Runs a command with `--json`.
pub fn json(cluster: &Cluster, command: &[&str]) -> Result<Value> {
    let output = cluster.borealis(&[command, &["--json"]].concat())?;
    serde_json::from_str(&output).with_context(|| format!("{command:?} printed {output}"))
}

/// Runs SQL on a cluster of the directory.
pub fn sql_on(cluster: &Cluster, name: &str, statements: &str) -> Result<String> {
    let status = json(cluster, &["status", "--cluster", name])?;
    let url = status["endpoints"]["cluster"].as_str();
    cluster.sql_at(url.with_context(|| format!("{name} has no endpoint"))?, statements)
}

/// Checks that a started cluster has the present format and everything that the release stored.
pub fn check_contents(cluster: &Cluster) -> Result<()> {
    let file: Value = serde_json::from_slice(&fs::read(cluster.directory().join("cluster.json"))?)?;
    assert_eq!(file["format_version"], cluster_records::layout::FORMAT_VERSION);

    cluster.wait_for("both clusters", SOON, |cluster| {
        let clusters = json(cluster, &["cluster", "list"])?;
        let clusters = clusters.as_array().context("a list of clusters")?;
        Ok(clusters.iter().all(|cluster| cluster["state"] == "available"))
    })?;
    let clusters = json(cluster, &["cluster", "list"])?;
    let names = clusters
        .as_array()
        .into_iter()
        .flatten()
        .map(|cluster| &cluster["name"]);
    assert_eq!(Vec::from_iter(names), ["main", "staging"]);
    assert_eq!(cluster.sql(ROWS)?, MAIN_ROWS);
    assert_eq!(sql_on(cluster, "staging", ROWS)?, CLONE_ROWS);

    assert_eq!(cluster.readers()?, ["reader-1"]);
    cluster.available("reader-1", "reader")?;
    for endpoint in ["reader", "custom/reports"] {
        let url = cluster.endpoint(endpoint)?;
        cluster.wait_for(&format!("a reader at the endpoint {endpoint}"), SOON, |cluster| {
            Ok(cluster.sql_at(&url, "SELECT pg_is_in_recovery()")? == "t")
        })?;
        assert_eq!(cluster.sql_at(&url, ROWS)?, MAIN_ROWS, "{endpoint}");
    }
    let retention = cluster.borealis(&["retention"])?;
    ensure!(retention.contains("72h"), "{retention}");
    Ok(())
}
