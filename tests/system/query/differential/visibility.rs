//! Scripted histories, which reach each visibility rule whatever the seed and the timing are.
//!
//! After each stage of a history, the writer and the reader compare answers in the snapshot from before the stage, and in a new one.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{SOON, Session};

use super::servers::Servers;
use super::writes::subtransactions;
use crate::query::answers::{Answers, Order, force, same_rows};
use crate::query::pages::Pages;

/// A part has pages of its own, with room for its new row versions. A page that storage cannot judge thus hides no other part.
const TABLE: &str = "DROP TABLE IF EXISTS versions;
    CREATE TABLE versions WITH (fillfactor = 20) AS
      SELECT id / 100 AS part, id % 100 AS item, 0 AS version FROM generate_series(0, 799) id";
const ROWS: &str = "SELECT part, item, version FROM versions WHERE version <> 0 OR item % 7 = 0";
const GROUPS: &str = "SELECT part, count(*), sum(version) FROM versions GROUP BY part";
const SNAPSHOT: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT";

enum Stage {
    /// Another session runs these statements.
    Other(Vec<String>),
    /// The comparing transaction on the writer runs these statements.
    Own(String),
}

struct History {
    name: &'static str,
    /// The injected bug that must change an answer.
    catches: Option<&'static str>,
    stages: Vec<Stage>,
}

fn other(statements: &[&str]) -> Stage {
    Stage::Other(statements.iter().map(|&statement| statement.to_owned()).collect())
}

fn change(part: u32) -> String {
    format!(
        "UPDATE versions SET version = version + 1 WHERE part = {part} AND item % 5 = 0;
         DELETE FROM versions WHERE part = {part} AND item = 49"
    )
}

fn rolled_back(part: u32) -> String {
    format!("BEGIN; {}; ROLLBACK", change(part))
}

fn prepared(name: &str, statements: &str) -> String {
    format!("BEGIN; {statements}; PREPARE TRANSACTION '{name}'")
}

fn overflowing(part: u32) -> String {
    subtransactions(&format!(
        "UPDATE versions SET version = n WHERE part = {part} AND item = n"
    ))
}

fn histories() -> Vec<History> {
    let history = |name, catches, stages| History { name, catches, stages };
    let lock = "SELECT FROM versions WHERE part < 5 FOR KEY SHARE";
    vec![
        history(
            "commits",
            Some("old_lsn"),
            vec![other(&[&change(0)]), other(&["VACUUM FREEZE versions", &change(2)])],
        ),
        history(
            "rollbacks below and above xmin",
            Some("commit_status"),
            vec![
                other(&[&rolled_back(0), &prepared("a", &change(2)), &rolled_back(4), &change(6)]),
                other(&["ROLLBACK PREPARED 'a'"]),
            ],
        ),
        history(
            "more subtransactions than a snapshot lists",
            Some("subtransactions"),
            vec![other(&["BEGIN", &overflowing(0)]), other(&["COMMIT"])],
        ),
        history(
            "multixacts that lock, update and roll back",
            None,
            vec![
                other(&[&prepared("a", lock), lock]),
                other(&[
                    "BEGIN; UPDATE versions SET version = 1 WHERE part = 0; ROLLBACK",
                    "UPDATE versions SET version = 2 WHERE part = 2",
                ]),
                other(&["COMMIT PREPARED 'a'", "VACUUM FREEZE versions"]),
            ],
        ),
        history(
            "own writes",
            Some("own_wal"),
            vec![
                // The WAL writer leaves the last, incomplete page of WAL alone.
                Stage::Own(change(0)),
                Stage::Own(format!("{}; SAVEPOINT s; {}; ROLLBACK TO s", overflowing(2), change(4))),
            ],
        ),
    ]
}

/// Every history gives the same answers, and each injected bug changes one.
pub fn check(servers: &Servers) -> Result<()> {
    for history in histories() {
        run(servers, &history.stages, &mut compare).context(history.name)?;
        if let Some(bug) = history.catches {
            catch(servers, &history.stages, bug).with_context(|| format!("{} with the bug {bug}", history.name))?;
        }
    }
    Ok(())
}

/// Takes the transaction IDs past 2^32, with snapshots, rows and one transaction's subtransactions on both sides.
pub fn wrap_around(servers: &Servers) -> Result<()> {
    let stages = [
        other(&[&change(0), &rolled_back(1), &prepared("a", &change(2))]),
        other(&[
            "CALL consume_transaction_ids(4294967296 - 40)",
            &prepared("b", &overflowing(3)),
            &change(4),
            &rolled_back(5),
        ]),
        other(&["COMMIT PREPARED 'a'", "COMMIT PREPARED 'b'"]),
        other(&["VACUUM FREEZE versions", &change(6)]),
    ];
    ensure!(servers.wraparounds_count()? == 0);
    run(servers, &stages, &mut compare).context("the wraparound")?;
    ensure!(servers.wraparounds_count()? == 1);
    Ok(())
}

fn run(servers: &Servers, stages: &[Stage], observe: &mut dyn FnMut(&Session) -> Result<()>) -> Result<()> {
    let Servers { writer, reader, .. } = servers;
    let other = Session::open(servers.cluster.url())?;
    other.sql(TABLE)?;
    // The writer's snapshot is the older one and lasts longer, so that no WAL record conflicts with the reader's.
    let begin = || {
        servers.commit()?;
        writer.sql(SNAPSHOT)?;
        servers.catch_up()?;
        reader.sql(SNAPSHOT)
    };
    let end = || reader.sql("COMMIT").and_then(|_| writer.sql("COMMIT"));
    begin()?;
    for (index, stage) in stages.iter().enumerate() {
        match stage {
            Stage::Own(statements) => writer.sql(statements).map(drop)?,
            Stage::Other(statements) => {
                statements
                    .iter()
                    .try_for_each(|statement| other.sql(statement).map(drop))?;
                servers.catch_up()?;
            }
        }
        let mut observe_both = |snapshot: &str| {
            observe(writer).with_context(|| format!("the writer's snapshot from {snapshot} stage {index}"))?;
            observe(reader).with_context(|| format!("the reader's snapshot from {snapshot} stage {index}"))
        };
        observe_both("before")?;
        end()?;
        begin()?;
        observe_both("after")?;
    }
    end().map(drop)
}

fn compare(session: &Session) -> Result<()> {
    force(session, "storage")?;
    until("storage evaluates a page", || {
        same_rows(session, ROWS, Order::Exact)?;
        same_rows(session, GROUPS, Order::Any)?;
        Ok(0 < Pages::of(session, GROUPS)?.in_storage)
    })?;
    force(session, "local")?;
    same_rows(session, GROUPS, Order::Any).map(drop)
}

fn catch(servers: &Servers, stages: &[Stage], bug: &str) -> Result<()> {
    until("an answer differs", || {
        let mut is_caught = false;
        run(servers, stages, &mut |session| {
            session.sql(&format!("SET LOCAL borealis.parallel_query_injected_bug = {bug}"))?;
            force(session, "storage")?;
            match same_rows(session, GROUPS, Order::Any) {
                Err(error) if error.is::<Answers>() => is_caught = true,
                compared => drop(compared?),
            }
            Ok(())
        })?;
        Ok(is_caught)
    })
}

/// Repeats an attempt that a busy node can decline, or a checkpoint can spoil by flushing the WAL. An error is never retried.
fn until(what: &str, mut attempt: impl FnMut() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    while !attempt()? {
        ensure!(started.elapsed() < SOON, "waited in vain until {what}");
    }
    Ok(())
}
