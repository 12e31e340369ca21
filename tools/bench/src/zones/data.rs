//! The data: one table in sysbench's layout for each size, in a database of its own.

use anyhow::{Context, Result};
use harness::hosts::Connection;

use super::Engine;
use super::system::System;

/// With its share of both indexes.
const ROW_BYTES: u64 = 274;
/// So that no statement of the load reaches the session's timeout.
const STATEMENT_ROWS_COUNT: u32 = 1_000_000;
/// Each pass updates one row in a hundred, and so a third of the pages.
pub const AGING_PASSES_COUNT: u32 = 3;
/// Afterwards one row in so many is read through the secondary index.
pub const AGING_READS_DIVISOR: u32 = 100;
/// A vacuum finds this many rows' pages that are not all-visible.
pub const VACUUMED_ROWS_COUNT: u32 = 1000;
/// Both systems get the same plans, which do not depend on parallel workers.
const PLANNER: [&str; 3] = [
    "random_page_cost = 1.1",
    "jit = off",
    "max_parallel_workers_per_gather = 0",
];

pub struct DataSet {
    pub database: String,
    pub mebibytes: u64,
    pub rows_count: u32,
    /// Its size relative to a zone's memory.
    percent: u64,
}

impl DataSet {
    pub fn new(memory_mib: u64, percent: u64) -> Result<DataSet> {
        let mebibytes = memory_mib.saturating_mul(percent) / 100;
        let rows_count = i32::try_from(mebibytes.saturating_mul(1 << 20) / ROW_BYTES);
        Ok(DataSet {
            database: format!("percent_{percent}"),
            mebibytes,
            rows_count: rows_count.context("a data set has at most 2^31 rows")?.cast_unsigned(),
            percent,
        })
    }

    /// What the report calls it.
    pub fn name(&self) -> String {
        format!("data {}× memory", self.percent as f64 / 100.0)
    }

    /// Creates the database, fills its table, and ages it.
    pub fn load(&self, system: &System) -> Result<()> {
        let mut session = create_database(system, &self.database)?;
        create_table(system.engine, &mut session, "sbtest1", self.rows_count)?;
        session.sql("CREATE INDEX k_1 ON sbtest1 (k)")?;
        for pass in 0..AGING_PASSES_COUNT {
            let remainder = pass * 100 / AGING_PASSES_COUNT;
            session.sql(&format!("UPDATE sbtest1 SET pad = id WHERE id % 100 = {remainder}"))?;
        }
        let analyze = match system.engine {
            Engine::Postgresql => "VACUUM (FREEZE, ANALYZE) sbtest1",
            Engine::Mariadb | Engine::Mysql => "ANALYZE TABLE sbtest1",
        };
        session.sql(analyze)?;
        if system.engine == Engine::Postgresql {
            // A bitmap scan would read the table almost sequentially, unlike an application's lookups.
            session.sql("SET enable_bitmapscan = off; SET enable_seqscan = off")?;
        }
        let rows_count = self.rows_count / AGING_READS_DIVISOR;
        session
            .sql(&format!("SELECT max(pad) FROM sbtest1 WHERE k <= {rows_count}"))
            .map(drop)
    }

    /// Reads what uniformly random access would keep in the caches: the indexes, and the table if it fits.
    pub fn prewarm(&self, engine: Engine, session: &mut Connection) -> Result<()> {
        let [table, indexes] = match engine {
            Engine::Postgresql => [
                "SELECT pg_prewarm('sbtest1')",
                "SELECT pg_prewarm('k_1'), pg_prewarm('sbtest1_pkey')",
            ],
            Engine::Mariadb | Engine::Mysql => [
                "SELECT max(pad) FROM sbtest1",
                "SELECT count(*) FROM sbtest1 FORCE INDEX (k_1) WHERE 0 < k",
            ],
        };
        if self.percent < 100 {
            session.sql(table)?;
        }
        session.sql(indexes).map(drop)
    }

    /// Leaves scattered pages that are not all-visible, and no dead index entries. Both systems get the same pages.
    pub fn leave_work_for_vacuum(&self, system: &System, round: usize) -> Result<()> {
        let (mut session, rows_count) = (system.session(&self.database)?, self.rows_count);
        session.sql("VACUUM (INDEX_CLEANUP on) sbtest1")?;
        let id = format!("1 + (hashint4(n + {round} * {VACUUMED_ROWS_COUNT}) & 2147483647) % {rows_count}");
        let ids = format!("ARRAY(SELECT {id} FROM generate_series(1, {VACUUMED_ROWS_COUNT}) n)");
        session
            .sql(&format!("BEGIN; DELETE FROM sbtest1 WHERE id = ANY ({ids}); ROLLBACK"))
            .map(drop)
    }
}

/// Returns a session in the new database.
pub fn create_database(system: &System, name: &str) -> Result<Connection> {
    if system.engine != Engine::Postgresql {
        system
            .session("mysql")?
            .sql(&format!("CREATE DATABASE {name} CHARACTER SET latin1"))?;
        return system.session(name);
    }
    let mut session = system.session("postgres")?;
    session.sql(&format!("CREATE DATABASE {name}"))?;
    for setting in PLANNER {
        session.sql(&format!("ALTER DATABASE {name} SET {setting}"))?;
    }
    let mut session = system.session(name)?;
    session.sql("CREATE EXTENSION pg_prewarm; SET maintenance_work_mem = '1GB'")?;
    Ok(session)
}

/// Creates a table with its primary key. `k` is uniformly random, and LZ4 compresses the rows to about half.
pub fn create_table(engine: Engine, session: &mut Connection, name: &str, rows_count: u32) -> Result<()> {
    const COLUMNS: &str = "id int NOT NULL, k int NOT NULL, c char(120) NOT NULL, pad char(60) NOT NULL";
    session.sql(&match engine {
        Engine::Postgresql => {
            format!("CREATE TABLE {name} ({COLUMNS}) WITH (fillfactor = 95, autovacuum_vacuum_insert_threshold = -1)")
        }
        Engine::Mariadb | Engine::Mysql => format!("CREATE TABLE {name} ({COLUMNS}, PRIMARY KEY (id))"),
    })?;
    if engine == Engine::Mysql {
        session.sql(&format!("SET cte_max_recursion_depth = {STATEMENT_ROWS_COUNT}"))?;
    }
    let values = format!("seq, 1 + crc32(md5(seq)) % {rows_count}, sha2(seq, 384), ''");
    for first in (1..=rows_count).step_by(STATEMENT_ROWS_COUNT as usize) {
        let last = rows_count.min(first + STATEMENT_ROWS_COUNT - 1);
        let rows = match engine {
            Engine::Postgresql => format!(
                "id, 1 + (hashint4(id) & 2147483647) % {rows_count}, encode(sha384(int4send(id)), 'hex'), '' \
                 FROM (SELECT generate_series({first}, {last}) AS id) ids"
            ),
            Engine::Mariadb => format!("{values} FROM seq_{first}_to_{last}"),
            Engine::Mysql => format!(
                "{values} FROM (WITH RECURSIVE s (seq) AS (SELECT {first} UNION ALL SELECT seq + 1 FROM s WHERE seq < {last}) TABLE s) s"
            ),
        };
        session.sql(&format!("INSERT INTO {name} SELECT {rows}"))?;
    }
    if engine == Engine::Postgresql {
        session.sql(&format!("ALTER TABLE {name} ADD PRIMARY KEY (id)"))?;
    }
    Ok(())
}
