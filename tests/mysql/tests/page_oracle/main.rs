//! Redo against a stock MySQL server: every page that it writes must equal the one that redo has made by that LSN.
//!
//! Nothing is loaded into the server. Its log and its tablespaces are read from the data directory between statements.

mod files;
mod oracle;
mod random_tables;
mod replay;

use anyhow::{Result, ensure};
use chaos::random::Random;
use mysql_log::RecordType;

use oracle::Oracle;

/// Statements that make every type of record.
const WORKLOAD: &str = include_str!("workload.sql");

#[test]
fn redo_makes_the_pages_of_a_stock_server_for_every_type_of_record() -> Result<()> {
    let Some(programs) = std::env::var_os(test_support::MYSQL_VARIABLE) else {
        test_support::skip("MySQL 8.4 is not installed");
        return Ok(());
    };
    let mut oracle = Oracle::start(programs.as_ref())?;
    for statement in WORKLOAD.split_terminator(";\n") {
        oracle.execute(statement)?;
    }
    oracle.truncate_undo_tablespace()?;
    let mut random = Random::new(test_support::seed());
    for round in 0..test_support::scaled(6, 300) {
        random_tables::exercise(&mut oracle, &mut random, round)?;
    }
    let replay = oracle.finish()?;
    println!("{}", replay.report());
    let unproven = Vec::from_iter(
        RecordType::ALL
            .iter()
            .filter(|record_type| !replay.has_proven(**record_type)),
    );
    ensure!(unproven.is_empty(), "no page was compared after {unproven:?}");
    Ok(())
}
