//! From `kill -9` of `mariadbd` to the next commit, by what the server leaves.

use std::time::Instant;

use anyhow::{Result, anyhow};
use harness::Cluster;
use mariadb_tests::{Address, Session, up};

use crate::tables::cell;

const TABLES_COUNT: usize = 10_000;
const MAKERS_COUNT: usize = 10;

/// Seconds of each round. `before` leaves the session that is open at the kill.
pub fn starts(cluster: &Cluster, rounds: usize, before: &str, after: &str) -> Result<String> {
    let address = Address::of(cluster.url())?;
    let round = |_| {
        let mut open = Session::open(&address)?;
        open.sql(before)?;
        let began = Instant::now();
        cluster.borealis(&["kill", "writer"])?;
        // The endpoint may still give a client to the server that is dying.
        address.sql(after).or_else(|_| address.sql(after))?;
        Ok(began.elapsed().as_secs_f64())
    };
    Ok(cell(&(0..rounds).map(round).collect::<Result<Vec<f64>>>()?))
}

/// Runs a statement for each table, in several sessions.
pub fn for_each_table(address: &Address, statement: impl Fn(usize) -> String + Sync) -> Result<()> {
    std::thread::scope(|scope| {
        let of_maker = |maker| {
            (maker..TABLES_COUNT)
                .step_by(MAKERS_COUNT)
                .map(&statement)
                .collect::<String>()
        };
        let makers: Vec<_> = (0..MAKERS_COUNT)
            .map(|maker| scope.spawn(move || address.sql(&of_maker(maker))))
            .collect();
        makers
            .into_iter()
            .try_for_each(|maker| maker.join().map_err(|_| anyhow!("a panic"))?.map(drop))
    })
}

/// Rows of a table: the case, and its seconds.
pub fn rows(rounds: usize) -> Result<Vec<Vec<String>>> {
    let cluster = up("bench-starts", &[], &[])?;
    let (address, mut rows) = (Address::of(cluster.url())?, Vec::new());
    address.sql(
        "CREATE DATABASE d0; USE d0; CREATE TABLE probe (n INT);
         CREATE TABLE large (n INT PRIMARY KEY, k INT) AS SELECT seq AS n, 0 AS k FROM seq_1_to_400000",
    )?;
    let mut measure = |name: &str, before: &str, after: &str| {
        let after = format!("INSERT INTO d0.probe VALUES (1); {after}");
        starts(&cluster, rounds, before, &after).map(|seconds| rows.push(vec![name.to_owned(), seconds]))
    };
    measure("an idle server", "DO 0", "")?;
    // The update waits for the rollback of the round before.
    let in_flight = "SET innodb_lock_wait_timeout = 600; BEGIN; UPDATE d0.large SET k = k + 1";
    measure(
        "400,000 changed rows in flight, and a read of one",
        in_flight,
        "SELECT k FROM d0.large WHERE n = 1",
    )?;
    address.sql(&format!("{in_flight}; COMMIT"))?;
    address.sql(
        &(1..100)
            .map(|database| format!("CREATE DATABASE d{database};"))
            .collect::<String>(),
    )?;
    for_each_table(&address, |table| {
        format!("CREATE TABLE d{}.t{table} (n INT PRIMARY KEY);", table % 100)
    })?;
    measure(
        "10,000 tables in 100 databases, and a list of one",
        "DO 0",
        "SHOW TABLES FROM d7",
    )?;
    for_each_table(&address, |table| match table % 100 {
        0 => "DO 0;".to_owned(),
        database => format!("RENAME TABLE d{database}.t{table} TO d0.t{table};"),
    })?;
    measure("10,000 tables in one database", "DO 0", "")?;
    measure("the same, and a list of them", "DO 0", "SHOW TABLES FROM d0")?;
    Ok(rows)
}
