//! One random schema, and random queries on it amid concurrent writes.

use std::collections::BTreeMap;
use std::sync::mpsc::{SyncSender, sync_channel};

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::Session;
use test_support::is_long;
use tokio_postgres::error::SqlState;

use super::expression::Expressions;
use super::servers::Servers;
use super::statement::Query;
use super::table::{Profile, Table};
use super::types::pick;
use super::writes;
use crate::query::answers::{Answer, Answers, Order};
use crate::query::pages::Pages;

const QUERIES_PER_SNAPSHOT: usize = 8;
const LOCATIONS: [&str; 3] = ["storage", "local", "auto"];

/// Settings that each snapshot draws.
const SETTINGS: [(&str, &[&str]); 13] = [
    ("constraint_exclusion", &["partition", "on", "off"]),
    ("enable_partition_pruning", &["on", "off"]),
    ("enable_partitionwise_join", &["off", "on"]),
    ("enable_parallel_append", &["on", "off"]),
    ("enable_parallel_hash", &["on", "off"]),
    ("enable_gathermerge", &["on", "off"]),
    ("enable_sort", &["on", "on", "off"]),
    ("plan_cache_mode", &["force_generic_plan", "force_generic_plan", "auto"]),
    ("enable_partitionwise_aggregate", &["off", "off", "on"]),
    ("enable_hashagg", &["on", "on", "on", "off"]),
    ("parallel_leader_participation", &["on", "off"]),
    ("work_mem", &["4MB", "64kB"]),
    ("timezone", &["UTC", "Pacific/Auckland"]),
];

/// Who runs the queries of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Observer {
    Writer,
    Reader,
    OwnWrites,
    RowSecurity,
    Serializable,
}

/// Their number and that of the locations have no common divisor, so taking both in turn gives every pair.
const OBSERVERS: [Observer; 7] = [
    Observer::Writer,
    Observer::Reader,
    Observer::OwnWrites,
    Observer::RowSecurity,
    Observer::Reader,
    Observer::Writer,
    Observer::Serializable,
];

/// What the random queries have exercised.
#[derive(Default, Debug)]
pub struct Coverage {
    comparisons: u64,
    /// The number of comparisons that ended in each SQLSTATE.
    errors: BTreeMap<String, u64>,
    pages: BTreeMap<Observer, Pages>,
}

pub struct Round<'a> {
    servers: &'a Servers,
    tables: Vec<Table>,
}

impl<'a> Round<'a> {
    /// Replaces the tables of the previous round.
    pub fn new(servers: &'a Servers, random: &mut Random) -> Result<Round<'a>> {
        let mut tables = Vec::new();
        for profile in Profile::ALL {
            let mut table = Table::new(random, profile);
            let (name, policy) = (&table.name, Expressions::new(random, &table).condition());
            table.statements.push(format!(
                "ALTER TABLE {name} ENABLE ROW LEVEL SECURITY; CREATE POLICY visible ON {name} USING (id % 3 = 0 OR {policy})"
            ));
            servers.admin.sql(&format!("DROP TABLE IF EXISTS {name}"))?;
            for statement in &table.statements {
                servers.admin.sql(statement).with_context(|| statement.clone())?;
            }
            tables.push(table);
        }
        servers.catch_up()?;
        Ok(Round { servers, tables })
    }

    /// Takes a snapshot for each observer and location, while two other sessions write.
    pub fn run(&self, random: &mut Random, coverage: &mut Coverage) -> Result<()> {
        let (url, tables) = (self.servers.cluster.url(), &self.tables);
        let outcome = std::thread::scope(|scope| {
            let start = |owner| {
                let ((sender, pace), random) = (sync_channel(1), Random::new(random.number()));
                (
                    sender,
                    scope.spawn(move || writes::run(url, random, tables, owner, pace)),
                )
            };
            let (paces, threads): (Vec<_>, Vec<_>) = (1..=2).map(start).unzip();
            let mut turns = 0..OBSERVERS.len() * LOCATIONS.len();
            let compared = turns.try_for_each(|turn| self.snapshot(random, turn, &paces, coverage));
            drop(paces);
            let written = threads
                .into_iter()
                .try_for_each(|thread| thread.join().expect("a writer does not panic"));
            match written {
                Ok(()) => compared,
                Err(error) => Err(error.context(format!("a concurrent write failed; the comparisons: {compared:?}"))),
            }
        });
        outcome.with_context(|| {
            let statements: Vec<_> = tables.iter().map(|table| table.statements.join(";\n")).collect();
            format!("the schema:\n{};", statements.join(";\n"))
        })
    }

    fn snapshot(
        &self,
        random: &mut Random,
        turn: usize,
        paces: &[SyncSender<()>],
        coverage: &mut Coverage,
    ) -> Result<()> {
        let observer = OBSERVERS[turn % OBSERVERS.len()];
        let session = match observer {
            Observer::Reader => &self.servers.reader,
            _ => &self.servers.writer,
        };
        let mut begin = match observer {
            Observer::Serializable => "BEGIN ISOLATION LEVEL SERIALIZABLE;",
            Observer::RowSecurity => "BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL ROLE restricted;",
            _ => "BEGIN ISOLATION LEVEL REPEATABLE READ;",
        }
        .to_owned();
        begin += &format!(
            " SET LOCAL borealis.parallel_query_location = {};",
            LOCATIONS[turn % LOCATIONS.len()]
        );
        for (name, values) in SETTINGS {
            begin += &format!(" SET LOCAL {name} = '{}';", pick(random, values));
        }
        if is_long() && random.percent(3) {
            begin += " SET LOCAL jit = on; SET LOCAL jit_above_cost = 0;";
        }
        session.sql(&format!("{begin} SELECT setseed(0.{})", random.number()))?;
        for _ in 0..QUERIES_PER_SNAPSHOT {
            paces.iter().try_for_each(|pace| pace.send(()))?;
            if observer == Observer::OwnWrites {
                let change = writes::change(random, &self.tables, 0);
                let by_index = format!("SET LOCAL enable_indexscan = on; {change}; SET LOCAL enable_indexscan = off");
                session.sql(&by_index).context(change)?;
            }
            let workers = pick(random, &[0, 0, 0, 0, 0, 0, 1, 2]);
            let query = Query::new(random, &self.tables, 0 < workers);
            // Floats are summed only where workers are allowed, so it is their cost that makes a plan serial.
            let setup = format!(
                "SET LOCAL max_parallel_workers_per_gather = {}; SET LOCAL parallel_setup_cost = {}; {}",
                workers.max(1),
                if workers == 0 { 1e9 } else { 0.0 },
                query.preparation
            );
            let compared = session
                .sql(&setup)
                .and_then(|_| coverage.compare(session, observer, &query));
            compared.with_context(|| format!("{observer:?}:\n{begin}\n{setup}\n{};", query.executions.join(";\n")))?;
        }
        session.sql(pick(random, &["COMMIT", "ROLLBACK"])).map(drop)
    }
}

impl Coverage {
    fn compare(&mut self, session: &Session, observer: Observer, query: &Query) -> Result<()> {
        let answers = Answers::of(session, &query.executions.join(";"), query.order)?;
        // Which of several failing rows comes first is the one thing that a query cannot make independent of its plan.
        let may_differ = query.order == Order::Any && is_row_error(&answers.on) && is_row_error(&answers.off);
        if !may_differ {
            answers.ensure_equal(session, &query.executions[0])?;
        }
        self.comparisons += 1;
        match &answers.off {
            Answer::Rows(_) => self
                .pages
                .entry(observer)
                .or_default()
                .add(session, &query.executions[0])?,
            Answer::Error(code, text) => {
                ensure!(is_row_error(&answers.off), "the query is invalid: {text}");
                *self.errors.entry(code.code().to_owned()).or_default() += 1;
            }
        }
        Ok(())
    }

    /// Fails if the comparisons have proved little.
    pub fn check(&self) -> Result<()> {
        for (observer, pages) in &self.pages {
            ensure!(
                0 < pages.local && 0 < pages.row_scans && 0 < pages.aggregate_scans,
                "{observer:?}"
            );
            ensure!(
                (pages.in_storage == 0) == (*observer == Observer::Serializable),
                "{observer:?}"
            );
        }
        let total = |count: fn(&Pages) -> u64| self.pages.values().map(count).sum::<u64>();
        ensure!(2 * total(|pages| pages.handed_back) < total(|pages| pages.local + pages.in_storage));
        ensure!(0 < total(|pages| pages.parallel_scans));
        ensure!(0 < total(|pages| pages.rows_removed_by_bloom_filter));
        ensure!(0 < total(|pages| pages.rows_removed_by_limit) && 0 < total(|pages| pages.groups_removed));
        ensure!(0 < total(|pages| pages.merges) && 0 < total(|pages| pages.aggregate_scans_below_joins));
        ensure!((1..self.comparisons / 3).contains(&self.errors.values().sum()));
        Ok(())
    }
}

/// Whether it is a data exception, a search under a nondeterministic collation, or a cast of infinity to an integer.
fn is_row_error(answer: &Answer) -> bool {
    matches!(answer, Answer::Error(code, text) if code.code().starts_with("22")
        || (*code == SqlState::FEATURE_NOT_SUPPORTED && (text.contains("nondeterministic") || text.contains("cannot convert"))))
}
