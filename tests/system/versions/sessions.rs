//! A session crosses major version upgrades with all of its state, or is closed with the reason.

use anyhow::Result;
use harness::Cluster;
use harness::wire::{Wire, encrypted, execute, parse};

use crate::pooling::isolation::run;
use crate::pooling::shared_backends::value;

const STATE: &str = "SET work_mem = '7MB'; SET app.tenant = t1; SET ROLE staff; SET plpgsql.check_asserts = off; DO 'BEGIN END';
    /* Its location differs in 18. */ PREPARE find(mood) AS SELECT * FROM t WHERE mood = $1; PREPARE other AS SELECT 2; SELECT setseed(0.5)";
const QUESTION: &str =
    "SELECT concat_ws(' ', user, SYSTEM_USER, current_setting('work_mem'), current_setting('app.tenant'), random())";

#[test]
#[ignore = "needs all major versions of PostgreSQL"]
fn a_session_is_converted_or_closed_with_the_reason() -> Result<()> {
    if !harness::has_versions(&harness::Major::ALL) {
        return Ok(());
    }
    let mut cluster = Cluster::prepare("crossing", &["ssl=on"])?.without_reader();
    super::upgrades::use_upgradable_release(&mut cluster);
    cluster.start_with(&["--engine-version", "15"])?;
    cluster.sql(
        "CREATE ROLE staff; CREATE TYPE mood AS ENUM ('good');
         CREATE TABLE t (mood mood, name varchar(9) COLLATE \"C\", price numeric(5, 2)[]);
         INSERT INTO t VALUES ('good', 'one', '{1.5}'); GRANT SELECT ON t TO staff",
    )?;
    let numbers = cluster.sql("SELECT random() FROM setseed(0.5), generate_series(1, 3)")?;
    let session_with = |statements| {
        let mut wire = Wire::open(&encrypted(cluster.url(), cluster.directory()))?;
        run(&mut wire, statements).map(|()| wire)
    };
    let (mut active, mut silent) = (session_with(STATE)?, session_with(STATE)?);
    let found = active.sql("EXECUTE find('good')")?;
    let closed = [
        (
            session_with("SET force_parallel_mode = on")?,
            "\"force_parallel_mode\", which no longer exists",
        ),
        (
            session_with("PREPARE p AS TABLE information_schema.schemata")?,
            "OID is not preserved",
        ),
    ];
    let mut in_transaction = session_with("BEGIN; SELECT 1")?;
    for (major, number) in ["16", "17", "18"].into_iter().zip(numbers.lines()) {
        active.ask(&[parse("", " SELECT name FROM t")])?;
        cluster.borealis(&["upgrade", "--engine-version", major])?;
        let answer = active.ask(&[execute("")])?;
        assert!(answer.contains(&format!("S server_version={major}")), "{answer}");
        assert!(answer.ends_with("2, D one, C SELECT 1, Z I"), "{answer}");
        assert_eq!(active.sql("EXECUTE find('good')")?, found);
        assert_eq!(
            value(&mut active, QUESTION)?,
            format!("staff scram-sha-256:postgres 7MB t1 {number}")
        );
    }
    assert!(silent.sql("EXECUTE find('good')")?.ends_with(&found));
    let answer = in_transaction.sql("COMMIT")?;
    assert!(answer.contains("E 40001") || answer.contains("E 57P01"), "{answer}");
    for (mut wire, reason) in closed {
        let answer = wire.sql("SELECT 1")?;
        assert!(answer.starts_with("E 57P01") && answer.contains(reason), "{answer}");
    }
    cluster.borealis(&["upgrade", "--rollback"])?;
    assert!(active.sql("SELECT 1")?.contains("cannot move from PostgreSQL 18 to 17"));
    Ok(())
}
