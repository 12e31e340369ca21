//! Random writes that never wait for each other or fail.
//!
//! A session changes only the rows whose ID modulo 4 is its number. Of every eight rows, the first four are never deleted, and any
//! session may lock their keys.

use std::sync::mpsc::Receiver;

use anyhow::{Context, Result};
use chaos::random::Random;
use harness::Session;

use super::table::{ROWS_COUNT, Table};
use super::types::pick;

/// Runs one statement for each message, so that the load follows the pace of the comparisons and transactions span several.
pub fn run(url: &str, mut random: Random, tables: &[Table], owner: u64, pace: Receiver<()>) -> Result<()> {
    let session = Session::open(url)?;
    session.sql(&format!("SELECT setseed(0.{})", random.number()))?;
    let mut is_running = true;
    while is_running {
        for statement in transaction(&mut random, tables, owner) {
            is_running = pace.recv().is_ok();
            session.sql(&statement).context(statement)?;
        }
    }
    Ok(())
}

fn transaction(random: &mut Random, tables: &[Table], owner: u64) -> Vec<String> {
    if random.percent(15) {
        // A truncation takes an exclusive lock, whose replay can deadlock with a join on the reader.
        let table = random.pick(tables).expect("a round has tables");
        return vec![format!(
            "VACUUM (FREEZE {}, TRUNCATE false) {}",
            random.percent(60),
            table.name
        )];
    }
    let mut statements = vec!["BEGIN".to_owned()];
    statements.extend((0..=random.below(4)).map(|_| change(random, tables, owner)));
    let end = pick(random, &["COMMIT", "COMMIT", "ROLLBACK"]);
    if random.percent(25) {
        statements.extend([
            format!("PREPARE TRANSACTION '{owner}'"),
            format!("{end} PREPARED '{owner}'"),
        ]);
    } else {
        statements.push(end.to_owned());
    }
    statements
}

/// Statements for an open transaction.
pub fn change(random: &mut Random, tables: &[Table], owner: u64) -> String {
    let table = random.pick(tables).expect("a round has tables");
    let (name, assignment) = (&table.name, format!("SET {} = DEFAULT", table.column(random).name));
    // Half of the changes meet in the first rows.
    let first = if random.percent(50) {
        0
    } else {
        random.below(ROWS_COUNT / 8) * 8
    };
    let (own, last) = (first + owner, first + 60);
    let range = format!("id BETWEEN {first} AND {last}");
    let update = format!("UPDATE {name} {assignment} WHERE {range} AND id % 4 = {owner}");
    let lock = format!("SELECT FROM {name} WHERE {range} AND id % 8 < 4 FOR KEY SHARE");
    match random.below(12) {
        0..3 => update,
        3..5 => format!("DELETE FROM {name} WHERE {range} AND id % 8 = 4 + {owner}"),
        5..7 => format!(
            "INSERT INTO {name} (id) SELECT generate_series({own} + 4, {last}, 8) ON CONFLICT (id) DO UPDATE {assignment}"
        ),
        7..9 => lock,
        9..11 => format!(
            "{lock}; SAVEPOINT s; {update}; {} s",
            pick(random, &["RELEASE", "ROLLBACK TO"])
        ),
        _ => subtransactions(&format!("UPDATE {name} {assignment} WHERE id = {own} + n % 5 * 8")),
    }
}

/// Runs a statement for each `n` from 1 to 90 in a subtransaction, and rolls every tenth back. A snapshot lists only 64.
pub fn subtransactions(statement: &str) -> String {
    format!(
        "DO $$ BEGIN FOR n IN 1..90 LOOP
           BEGIN {statement}; ASSERT n % 10 <> 0; EXCEPTION WHEN assert_failure THEN END;
         END LOOP; END $$"
    )
}
