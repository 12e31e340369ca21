//! Scripted histories, which reach each visibility rule whatever the seed and the timing are.
//!
//! After each stage of a history, the writer and the reader compare answers in the snapshot from before the stage, and in a new one.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use harness::{SOON, Session};
use test_support::is_long;

use super::servers::Servers;
use super::writes::subtransactions;
use crate::query::answers::{Answer, Answers, Order, force, same_rows};
use crate::query::pages::Pages;

/// A part has pages of its own, with room for its new row versions. A page that storage cannot judge thus hides no other part.
const TABLE: &str = "DROP TABLE IF EXISTS versions;
    CREATE TABLE versions WITH (fillfactor = 20) AS
      SELECT id / 100 AS part, id % 100 AS item, 0 AS version FROM generate_series(0, 799) id";
const ROWS: &str = "SELECT part, item, version FROM versions WHERE version <> 0 OR item % 7 = 0";
const GROUPS: &str = "SELECT part, count(*), sum(version) FROM versions GROUP BY part";
const REPEATABLE_READ: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT";
/// Nothing else writes during a comparison, so its snapshots are equal even at this level.
const READ_COMMITTED: &str = "BEGIN";
const IN_A_WORKER: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ;
    SET LOCAL max_parallel_workers_per_gather = 1; SET LOCAL parallel_leader_participation = off; SELECT";

enum Stage {
    /// Another session runs these statements.
    Other(Vec<String>),
    /// The comparing transaction on the writer runs these statements.
    Own(String),
}

struct History {
    name: &'static str,
    /// The injected bugs that must change an answer.
    catches: &'static [&'static str],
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
            &[],
            vec![
                other(&["SET synchronous_commit = off", &change(0)]),
                other(&["VACUUM FREEZE versions", &change(2)]),
            ],
        ),
        history(
            "rollbacks below and above xmin",
            &["commit_status"],
            vec![
                other(&[&rolled_back(0), &prepared("a", &change(2)), &rolled_back(4), &change(6)]),
                other(&["ROLLBACK PREPARED 'a'"]),
            ],
        ),
        history(
            "more subtransactions than a snapshot lists",
            &["subtransactions"],
            vec![other(&["BEGIN", &overflowing(0)]), other(&["COMMIT"])],
        ),
        history(
            "multixacts that lock, update and roll back",
            &[],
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
            &["own_wal", "old_lsn"],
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
        // Workers are slow to start, and differ from their leader mostly in what they know of its writes.
        let has_own_writes = matches!(history.stages[0], Stage::Own(_));
        let worker = (has_own_writes || is_long()).then_some(IN_A_WORKER);
        for begin in [REPEATABLE_READ, READ_COMMITTED].into_iter().chain(worker) {
            verify(servers, &history.stages, begin).with_context(|| format!("{} after {begin}", history.name))?;
        }
        for bug in history.catches {
            catch(servers, &history.stages, bug).with_context(|| format!("{} with the bug {bug}", history.name))?;
        }
    }
    until("storage hands back a page with an own write", || {
        let is_handed_back = |session: &Session| {
            force(session, "storage")?;
            Ok(Pages::of(session, GROUPS)?.reasons.contains_key("visibility"))
        };
        Ok(run(servers, &[Stage::Own(change(0))], READ_COMMITTED, is_handed_back)?.contains(&true))
    })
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
    let were_pushed = run(servers, &stages, REPEATABLE_READ, compare).context("the wraparound")?;
    ensure!(were_pushed.contains(&true));
    ensure!(servers.wraparounds_count()? == 1);
    Ok(())
}

/// Repeats a history until storage has taken part in each of its comparisons.
fn verify(servers: &Servers, stages: &[Stage], begin: &str) -> Result<()> {
    let mut were_pushed = BTreeMap::<usize, bool>::new();
    until("storage evaluates pages", || {
        for (index, was_pushed) in run(servers, stages, begin, compare)?.into_iter().enumerate() {
            *were_pushed.entry(index).or_default() |= was_pushed;
        }
        Ok(were_pushed.values().all(|&was_pushed| was_pushed))
    })
}

fn catch(servers: &Servers, stages: &[Stage], bug: &str) -> Result<()> {
    let differs = |session: &Session| {
        session.sql(&format!("SET LOCAL borealis.parallel_query_injected_bug = {bug}"))?;
        force(session, "storage")?;
        let answers = Answers::of(session, GROUPS, Order::Any)?;
        Ok(matches!((answers.on, answers.off), (Answer::Rows(on), Answer::Rows(off)) if on != off))
    };
    until("an answer differs", || {
        Ok(run(servers, stages, REPEATABLE_READ, differs)?.contains(&true))
    })
}

/// Returns the result of each observation.
fn run(
    servers: &Servers,
    stages: &[Stage],
    begin: &str,
    observe: impl Fn(&Session) -> Result<bool>,
) -> Result<Vec<bool>> {
    let Servers { writer, reader, .. } = servers;
    let other = Session::open(servers.cluster.url())?;
    other.sql(TABLE)?;
    // The writer's snapshot is the older one and lasts longer, so that no WAL record conflicts with the reader's.
    let start = || {
        servers.commit()?;
        writer.sql(begin)?;
        servers.catch_up()?;
        reader.sql(begin)
    };
    let end = || reader.sql("COMMIT").and_then(|_| writer.sql("COMMIT"));
    let mut results = Vec::new();
    start()?;
    for (index, stage) in stages.iter().enumerate() {
        match stage {
            Stage::Own(statements) => writer.sql(statements).map(drop)?,
            Stage::Other(statements) => statements
                .iter()
                .try_for_each(|statement| other.sql(statement).map(drop))?,
        }
        let observe = |session, what: &str| observe(session).with_context(|| format!("{what} at stage {index}"));
        results.push(observe(writer, "the writer's old transaction")?);
        servers.catch_up()?;
        results.push(observe(reader, "the reader's old transaction")?);
        end()?;
        start()?;
        results.push(observe(writer, "the writer's new transaction")?);
        results.push(observe(reader, "the reader's new transaction")?);
    }
    end()?;
    Ok(results)
}

/// Returns whether storage evaluated a page.
fn compare(session: &Session) -> Result<bool> {
    force(session, "storage")?;
    same_rows(session, GROUPS, Order::Any)?;
    same_rows(session, ROWS, Order::Exact)?;
    let pages = Pages::of(session, GROUPS)?;
    force(session, "local")?;
    same_rows(session, GROUPS, Order::Any)?;
    Ok(0 < pages.in_storage)
}

/// Repeats an attempt that a busy node can decline, or a checkpoint can spoil by flushing the WAL. An error is never retried.
fn until(what: &str, mut attempt: impl FnMut() -> Result<bool>) -> Result<()> {
    let started = Instant::now();
    while !attempt()? {
        ensure!(started.elapsed() < SOON, "waited in vain until {what}");
    }
    Ok(())
}
