//! What `borealis failover` promises on MariaDB and MySQL.

use anyhow::{Result, ensure};
use harness::Cluster;
use serde_json::Value;

use crate::connection::Connection;
use crate::session::Address;

/// Fails over with one pinned session and one that moves. No other session may be pinned.
pub fn check(cluster: &Cluster) -> Result<()> {
    let address = Address::of(cluster.url())?;
    let (mut pinned, mut moving) = (Connection::open(&address)?, Connection::open(&address)?);
    pinned.rows("SET @a = 1")?;
    // The proxy may still list a client that has just left.
    cluster.wait_for("one pinned session in the plan", harness::SOON, |cluster| {
        Ok(cluster
            .borealis(&["failover", "--dry-run"])?
            .contains("close 1 pinned session"))
    })?;
    let outcome: Value = serde_json::from_str(&cluster.borealis(&["failover", "--json"])?)?;
    let writer = cluster.writer()?;
    ensure!(
        writer["name"] == outcome["writer"] && writer["state"] == "available",
        "{writer}"
    );
    ensure!(
        outcome["sessions_closed"] == 1 && outcome["writes_paused_ms"].is_u64(),
        "{outcome}"
    );
    ensure!(!matches!(pinned.attempt("DO 1"), Ok(Ok(_))));
    moving.rows("DO 1").map(drop)
}
