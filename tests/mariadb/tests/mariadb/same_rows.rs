//! A reader and a second writer show the rows that a stock server would, and are repaired if they do not.

use anyhow::Result;
use harness::SOON;
use mariadb_tests::differential::{HAZARDS, Trial};
use mariadb_tests::{Connection, readers};

#[test]
fn a_reader_shows_the_rows_of_stock() -> Result<()> {
    let trial = Trial::start(false)?;
    trial.run_rounds(&HAZARDS, 1)?;
    trial.alter_row_until_repaired("reader-1")?;
    a_session_of_the_reader_stays_read_only(&trial)
}

#[test]
fn a_second_writer_shows_the_rows_of_stock() -> Result<()> {
    let trial = Trial::start(true)?;
    trial.run_rounds(&HAZARDS, 2)?;
    trial.alter_row_until_repaired("instance-2")
}

fn a_session_of_the_reader_stays_read_only(Trial { cluster, .. }: &Trial) -> Result<()> {
    let endpoint = readers::endpoint(cluster)?;
    cluster.wait_for("the reader endpoint", SOON, |_| {
        Ok(endpoint.sql("SELECT @@read_only")? == "1")
    })?;
    let mut session = Connection::open(&endpoint)?;
    session.rows("SET default_master_connection = '12'")?;
    for command in [&["reader", "remove", "reader-1"][..], &["restart"]] {
        cluster.borealis(command)?;
        assert_eq!(
            session.rows("SELECT @@read_only, @@default_master_connection FROM marks.m")?,
            ["0\t12"]
        );
        for statement in [
            "DELETE FROM marks.m",
            "DROP DATABASE marks",
            "SET PASSWORD = PASSWORD('x')",
            "RESET MASTER",
        ] {
            assert_eq!(session.attempt(statement)?, Err(1290), "{statement}");
        }
    }
    session
        .rows("CREATE TEMPORARY TABLE marks.own AS SELECT * FROM marks.m")
        .map(drop)
}
