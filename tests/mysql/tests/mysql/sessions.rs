//! Clients that outlive their server.

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::drivers::{Driver, Shell, Told, keep_ledger};
use mariadb_tests::{Address, Connection, failover, statement_kinds};
use mysql::prelude::Queryable;

use crate::{connect, error_of, functions, replace_writer, sql, up};

const SHOP: &str =
    "CREATE DATABASE shop; CREATE DATABASE `läden`; USE shop; CREATE TABLE t (n INT AUTO_INCREMENT PRIMARY KEY);
    CREATE TABLE undone (n INT); CREATE TABLE plain (n INT) ENGINE = MyISAM;
    CREATE ROLE clerk; CREATE PROCEDURE sets() SET group_concat_max_len = 77;
    GRANT clerk TO admin";
/// Statements, and values that show their effect.
const KEPT: [(&str, &str); 8] = [
    ("USE `läden`", "DATABASE(), CURRENT_USER()"),
    (
        "SET NAMES latin1 COLLATE latin1_bin",
        "@@character_set_client, @@character_set_results, @@collation_connection",
    ),
    (
        "SET sql_mode = ANSI, time_zone = '-03:00', innodb_lock_wait_timeout = 7",
        "@@sql_mode, @@time_zone, @@innodb_lock_wait_timeout",
    ),
    (
        "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED, READ ONLY",
        "@@transaction_isolation, @@transaction_read_only",
    ),
    ("SET ROLE clerk", "CURRENT_ROLE()"),
    (
        "CALL sets(); SET autocommit = 0, character_set_results = NULL",
        "@@group_concat_max_len, @@autocommit, @@character_set_results",
    ),
    ("INSERT t VALUES ()", "LAST_INSERT_ID()"),
    (
        "CREATE TEMPORARY TABLE own (n INT); DROP TABLE own; DO GET_LOCK('a', 0), RELEASE_LOCK('a')",
        "DATABASE()",
    ),
];
/// Statements whose effect cannot move, and how the error calls it.
const LOST: [(&str, &str); 7] = [
    ("SELECT 1 INTO @a", "user variables"),
    ("CREATE TEMPORARY TABLE own (n INT)", "temporary tables"),
    ("DO GET_LOCK('b', 0)", "a lock"),
    ("LOCK TABLES mysql.help_topic READ", "a lock"),
    ("HANDLER t OPEN", "HANDLER"),
    ("XA START 'x'", "XA"),
    ("PREPARE named FROM 'DO 1'", "PREPARE"),
];

#[test]
fn sessions_keep_their_state_or_are_told_what_they_have_lost_and_call_functions() -> Result<()> {
    let Some(cluster) = up("y-sessions", &[])? else {
        return Ok(());
    };
    sql(cluster.url(), SHOP)?;
    for order in [&["kill", "writer"][..], &["restart"]] {
        check_states(&cluster, order)?;
    }
    statement_kinds::check(&cluster, || failover::check(&cluster))?;
    functions::call(&cluster)?;

    let address = Address::of(cluster.url())?;
    let open = |driver, has_tls| {
        Shell::open(
            driver,
            ([127, 0, 0, 1], address.port).into(),
            &address.password,
            has_tls,
        )
    };
    let replace = |round: usize| replace_writer(&cluster, [&["kill", "writer"][..], &["failover"]][round % 2]);
    let counts = keep_ledger(
        &[Driver::CommandLine, Driver::Python],
        &open,
        test_support::scaled(2, 20),
        &replace,
    )?;
    ensure!(2 < counts[&Told::Committed], "{counts:?}");
    Ok(())
}

fn check_states(cluster: &Cluster, order: &[&str]) -> Result<()> {
    let address = Address::of(cluster.url())?;
    let open = |statements: &str| {
        let mut session = Connection::open(&address)?;
        format!("USE shop; {statements}")
            .split(';')
            .try_for_each(|statement| session.rows(statement).map(drop))?;
        anyhow::Ok(session)
    };
    let mut kept = Vec::new();
    for (statements, values) in KEPT {
        let (mut session, query) = (open(statements)?, format!("SELECT CONNECTION_ID(), {values}"));
        kept.push((session.rows(&query)?, query, session));
    }
    let mut lost = Vec::new();
    for (statement, reason) in LOST {
        let mut session = connect(cluster.url())?;
        session.query_drop(format!("USE shop; {statement}"))?;
        lost.push((session, reason));
    }
    let mut preparer = connect(cluster.url())?;
    let prepared = preparer.prep("SELECT ? + COUNT(*) FROM shop.t WHERE n < 0")?;
    assert_eq!(preparer.exec_first(&prepared, (1,))?, Some(1));
    let (mut writing, mut with_effect) = (
        open("BEGIN; INSERT undone VALUES (1)")?,
        open("BEGIN; INSERT plain VALUES (1); INSERT undone VALUES (2)")?,
    );
    cluster.wait_for("the list of clients", SOON, |_| {
        Ok(cluster.borealis(&["clients"])?.contains("temporary"))
    })?;

    replace_writer(cluster, order)?;
    for (expected, query, mut session) in kept {
        assert_eq!(session.rows(&query)?, expected, "{query}");
    }
    for (mut session, reason) in lost {
        let error = error_of(session.query_drop("DO 1").map_err(Into::into));
        ensure!(error.contains(reason), "{reason}: {error}");
    }
    assert_eq!(preparer.exec_first(&prepared, (2,))?, Some(2));
    assert_eq!(writing.attempt("COMMIT")?, Err(1213));
    assert_eq!(writing.rows("SELECT COUNT(*) FROM undone")?, ["0"]);
    ensure!(!matches!(with_effect.attempt("COMMIT"), Ok(Ok(_) | Err(1213))));
    Ok(())
}
