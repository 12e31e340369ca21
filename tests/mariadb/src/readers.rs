//! The readers of a cluster on one host.

use anyhow::{Context, Result};
use harness::{Cluster, SOON};
use serde_json::Value;

use crate::connection::Connection;
use crate::session::Address;

/// The reader endpoint.
pub fn endpoint(cluster: &Cluster) -> Result<Address> {
    let status = cluster.status()?;
    at(cluster, &status["endpoints"]["reader"])
}

/// The own port of each reader.
pub fn instances(cluster: &Cluster) -> Result<Vec<Address>> {
    let listed: Value = serde_json::from_str(&cluster.borealis(&["reader", "list", "--json"])?)?;
    let readers = listed.as_array().context("a list of readers")?;
    readers.iter().map(|reader| at(cluster, &reader["address"])).collect()
}

/// Waits until every reader gives the writer's answer.
pub fn wait_until_equal(cluster: &Cluster, query: &str) -> Result<()> {
    let expected = Address::of(cluster.url())?.sql(query)?;
    instances(cluster)?.iter().try_for_each(|reader| {
        cluster
            .wait_for(&format!("a reader to answer {query} with {expected}"), SOON, |_| {
                Ok(reader.sql(query)? == expected)
            })
            .map(drop)
    })
}

/// Requires that a new session of the reader endpoint is on the writer, and cannot change this table. All readers must be stopped.
pub fn check_read_only_on_writer(cluster: &Cluster, table: &str) -> Result<()> {
    let endpoint = endpoint(cluster)?;
    let mut session = Connection::open(&endpoint)?;
    assert_eq!(session.rows("SELECT @@read_only")?, ["0"]);
    for statement in [format!("DELETE FROM {table}"), format!("DROP TABLE {table}")] {
        assert_eq!(session.attempt(&statement)?, Err(1290), "{statement}");
    }
    // A client of the compressed protocol has no session that could move.
    let mut compressed = Connection::open_compressed(&endpoint)?;
    assert_eq!(compressed.attempt(&format!("DELETE FROM {table}"))?, Err(1290));
    let mut other = Connection::open(&Address::of(cluster.url())?)?;
    other.rows(&format!("DELETE FROM {table} WHERE FALSE")).map(drop)
}

/// Requires that the readers show the effects of statements that are not in the binlog, in a new table of this database.
pub fn check_unlogged_statements(cluster: &Cluster, database: &str) -> Result<()> {
    let writer = Address::of(cluster.url())?;
    writer.sql(&format!(
        "CREATE TABLE {database}.parted (n INT PRIMARY KEY) PARTITION BY HASH (n) PARTITIONS 3"
    ))?;
    let partitions = "SELECT COUNT(*) FROM information_schema.partitions WHERE table_name = 'parted'";
    wait_until_equal(cluster, partitions)?;
    writer.sql(&format!(
        "ALTER TABLE {database}.parted COALESCE PARTITION NO_WRITE_TO_BINLOG 1"
    ))?;
    wait_until_equal(cluster, partitions)
}

/// The reasons for which a reader was renewed, oldest first.
pub fn renewals(cluster: &Cluster, name: &str) -> Result<Vec<String>> {
    let log = cluster.log(name)?;
    Ok(log
        .lines()
        .filter(|line| line.contains("reader.renew"))
        .map(str::to_owned)
        .collect())
}

fn at(cluster: &Cluster, address: &Value) -> Result<Address> {
    let port = address
        .as_str()
        .and_then(|address| address.trim_end_matches('/').rsplit(':').next());
    Ok(Address {
        port: port.context("an address")?.parse()?,
        ..Address::of(cluster.url())?
    })
}
