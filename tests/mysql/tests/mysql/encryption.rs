//! Encryption at rest with MySQL.

use anyhow::Result;
use harness::marker;

use crate::{checked, sql, up};

#[test]
#[ignore = "repeats a scenario of PostgreSQL"]
fn encryption_and_rotation_survive_kills_and_leave_no_row_in_any_file() -> Result<()> {
    let Some(mut cluster) = up("y-keys", &[])? else {
        return Ok(());
    };
    let ((_, key), marker) = (cluster.generate_key("main")?, marker::random());
    let (head, tail) = marker.split_at(16);
    let insert = format!(
        "INSERT shop.marked (body) WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 500)
         SELECT CONCAT('{head}', '{tail}', n) FROM numbers"
    );
    let create = "CREATE DATABASE shop; CREATE TABLE shop.marked (n SERIAL, body VARCHAR(50))";
    sql(cluster.url(), &format!("{create}; {insert}"))?;
    cluster.back_up_beside()?;
    cluster.require_stored(marker.as_bytes())?;

    // MySQL does not log the pages of a new index, so they reach the volume as images.
    for (change, statement) in [
        ("on", "CREATE INDEX by_body ON shop.marked (body)"),
        ("rotate", &insert),
    ] {
        cluster.borealis(&["encryption", change, "--key", &key, "--no-wait"])?;
        sql(cluster.url(), statement)?;
        let before = checked(cluster.url(), "shop")?;
        cluster.kill_everything()?;
        cluster.start()?;
        cluster.wait_until_encrypted("main")?;
        cluster.require_absent(marker.as_bytes(), &[])?;
        assert_eq!(checked(cluster.url(), "shop")?, before);
    }
    Ok(())
}
