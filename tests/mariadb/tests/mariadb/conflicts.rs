//! Whatever several writers do at once, each answer is the outcome on all of them.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::writers::{Writer, available, require_equal};
use mariadb_tests::{Address, Connection, sql, up};
use test_support::is_long;

/// A table's columns, and two rows that cannot both exist.
const CONFLICTS: [(&str, [&str; 2]); 5] = [
    ("x VARCHAR(1000) UNIQUE", ["'a'", "'A'"]),
    ("x VARCHAR(9) UNIQUE", ["'a'", "'a '"]),
    ("x VARCHAR(9) COLLATE utf8mb4_unicode_ci UNIQUE", ["'e'", "'É '"]),
    ("x TEXT, UNIQUE (x(2))", ["'abc'", "'abd'"]),
    (
        "room INT, s DATE, e DATE, PERIOD FOR p (s, e), UNIQUE (room, p WITHOUT OVERLAPS)",
        ["1, '2026-01-01', '2026-01-09'", "1, '2026-01-02', '2026-01-08'"],
    ),
];

/// The third writer only applies, which it does with several threads.
#[test]
fn acknowledged_transactions_are_on_all_writers_and_refused_ones_on_none() -> Result<()> {
    let settings = ["innodb_buffer_pool_size=32M", "loose_borealis_writer_timeout_ms=6000"];
    let cluster = up("m-conflicts", &settings, &["--writers", "3"])?;
    let writers = available(&cluster, 3)?;
    sql(
        &cluster,
        "CREATE DATABASE d; CREATE TABLE d.orders (id INT PRIMARY KEY)",
    )?;
    let mut sessions = [
        Connection::open(&Address::of(cluster.url())?)?,
        Connection::open(&writers[1].address)?,
    ];
    race_on_constraints(&mut sessions, &writers)?;
    generated_keys_overwrite_no_row(&mut sessions)?;
    cluster.wait_for("the table at risk", 2 * SOON, |_| {
        Ok(cluster
            .borealis(&["status"])?
            .contains("table at risk: d.t0 has a long"))
    })?;
    let pids = |writers: &[Writer]| Vec::from_iter(writers.iter().map(|writer| writer.pid));
    assert_eq!(pids(&available(&cluster, 3)?), pids(&writers));
    sequences_never_repeat(&cluster, &mut sessions, &writers[0])?;
    require_equal(&available(&cluster, 3)?, "d")
}

fn at_once<T: Send>(
    sessions: &mut [Connection; 2],
    work: impl Fn(&mut Connection) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    std::thread::scope(|scope| {
        let threads = sessions.each_mut().map(|session| scope.spawn(|| work(session)));
        threads
            .into_iter()
            .map(|thread| thread.join().expect("it does not panic"))
            .collect()
    })
}

fn race_on_constraints(sessions: &mut [Connection; 2], writers: &[Writer]) -> Result<()> {
    let mut acknowledged = Vec::new();
    for (table, (columns, _)) in CONFLICTS.iter().enumerate() {
        sessions[0].rows(&format!("CREATE TABLE d.t{table} (id INT PRIMARY KEY, {columns})"))?;
    }
    for race in 0..if is_long() { 1000 } else { 100 } {
        let table = race % CONFLICTS.len();
        sessions[0].rows(&format!("DELETE FROM d.t{table}"))?;
        for ((session, row), id) in sessions.iter_mut().zip(CONFLICTS[table].1).zip(2 * race..) {
            for statement in [
                "BEGIN",
                &format!("INSERT d.orders VALUES ({id})"),
                &format!("INSERT d.t{table} VALUES ({id}, {row})"),
            ] {
                session.rows(statement)?;
            }
        }
        match at_once(sessions, |session| Ok(session.attempt("COMMIT")?.err()))?[..] {
            [None, Some(1213)] => acknowledged.push((2 * race).to_string()),
            [Some(1213), None] => acknowledged.push((2 * race + 1).to_string()),
            ref errors => anyhow::bail!("race {race} has ended with {errors:?}"),
        }
    }
    for writer in writers {
        assert_eq!(
            Connection::open(&writer.address)?.rows("SELECT id FROM d.orders ORDER BY id")?,
            acknowledged
        );
    }
    Ok(())
}

fn generated_keys_overwrite_no_row(sessions: &mut [Connection; 2]) -> Result<()> {
    const INSERT: &str = "REPLACE d.serials VALUES (), (), () RETURNING id";
    sessions[0].rows("CREATE TABLE d.serials (id INT AUTO_INCREMENT PRIMARY KEY)")?;
    assert_eq!(sessions[0].rows(INSERT)?, ["1", "2", "3"]);
    assert_eq!(sessions[1].rows("SELECT @@auto_increment_increment")?, ["3"]);
    let outcomes = at_once(sessions, |session| {
        (0..100).map(|_| session.attempt(INSERT)).collect::<Result<Vec<_>>>()
    })?
    .concat();
    assert_eq!(
        outcomes.iter().find(|outcome| !matches!(outcome, Ok(_) | Err(1213))),
        None
    );
    assert_eq!(
        sessions[0].rows("SELECT id FROM d.serials")?.len(),
        3 + outcomes.iter().flatten().flatten().count()
    );
    Ok(())
}

/// Each value is taken in a transaction that is rolled back, which Galera would not replicate.
fn sequences_never_repeat(cluster: &Cluster, sessions: &mut [Connection; 2], first: &Writer) -> Result<()> {
    const OPTIONS: [&str; 4] = ["", "NOCACHE", "INCREMENT BY 0 CACHE 3", "INCREMENT BY -50 CACHE 2"];
    for (number, options) in OPTIONS.iter().enumerate() {
        sessions[0].rows(&format!("CREATE SEQUENCE d.s{number} {options}"))?;
    }
    let take = |session: &mut Connection| {
        let mut values = Vec::new();
        for number in (0..OPTIONS.len()).cycle().take(80) {
            for statement in ["BEGIN", &format!("SELECT {number}, NEXTVAL(d.s{number})"), "ROLLBACK"] {
                values.extend(session.rows(statement)?);
            }
        }
        Ok(values)
    };
    let mut values = at_once(sessions, take)?.concat();
    first.kill(cluster)?;
    let writers = available(cluster, 3)?;
    values.extend(
        at_once(
            &mut [
                Connection::open(&writers[0].address)?,
                Connection::open(&writers[2].address)?,
            ],
            take,
        )?
        .concat(),
    );
    ensure!(
        BTreeSet::from_iter(&values).len() == values.len(),
        "a value is repeated: {values:?}"
    );
    Ok(())
}
