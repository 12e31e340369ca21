//! A cluster that is about to run out of transaction IDs, and the test's sessions with it.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, Session, programs_before_transaction_wraparound};

use super::types::DEFINITIONS;

const SETTINGS: [&str; 7] = [
    // The tables of a round do not fit, so their pages are spread over buffers, page cache and storage.
    "shared_buffers=6MB",
    "borealis.cache_size=2MB",
    "autovacuum=off",
    "max_prepared_transactions=8",
    // Replay waits for the reader's snapshot instead of canceling it.
    "max_standby_streaming_delay=-1",
    "synchronize_seqscans=off",
    "jit=off",
];

/// Every plan scans whole tables, joins by hashing, and has workers if they are allowed.
const PLANNER_SETTINGS: &str = "SET borealis.parallel_query_min_table_size = 0;
    SET enable_indexscan = off; SET enable_bitmapscan = off; SET enable_nestloop = off; SET enable_mergejoin = off;
    SET parallel_setup_cost = 0; SET parallel_tuple_cost = 0; SET min_parallel_table_scan_size = 0;
    SET max_parallel_workers_per_gather = 0; SET jit_inline_above_cost = -1; SET jit_optimize_above_cost = -1";

const OBJECTS: &str = "CREATE ROLE restricted IN ROLE pg_read_all_data;
    CREATE TABLE commits ();
    CREATE PROCEDURE consume_transaction_ids(last int8) LANGUAGE plpgsql AS $$ BEGIN
      WHILE txid_current() < last LOOP ROLLBACK; END LOOP;
    END $$";

pub struct Servers {
    /// Compares answers on the writer.
    pub writer: Session,
    /// Compares answers on the reader.
    pub reader: Session,
    /// A session with the writer that keeps no transaction open.
    pub admin: Session,
    pub cluster: Cluster,
}

impl Servers {
    pub fn start() -> Result<Servers> {
        let mut cluster = Cluster::prepare("query-differential", &SETTINGS)?;
        let folder = cluster
            .directory()
            .parent()
            .context("a directory of the test")?
            .to_owned();
        let programs = programs_before_transaction_wraparound(&folder)?;
        compile_locale(&folder)?;
        cluster.set_variable("LOCPATH", &folder.to_string_lossy());
        cluster.set_variable("BOREALIS_POSTGRESQL_BIN", &programs.to_string_lossy());
        cluster.set_variable("BOREALIS_TEST_INJECTED_BUGS", "1");
        cluster.start()?;
        cluster.set_failure_timeout(None)?;
        let servers = Servers {
            writer: Session::open(cluster.url())?,
            reader: cluster.caught_up("reader-1")?,
            admin: Session::open(cluster.url())?,
            cluster,
        };
        servers.admin.sql(DEFINITIONS)?;
        servers.admin.sql(OBJECTS)?;
        servers.writer.sql(PLANNER_SETTINGS)?;
        servers.reader.sql(PLANNER_SETTINGS)?;
        Ok(servers)
    }

    /// Commits a transaction. All earlier WAL is then durable, and all earlier transaction IDs are below the next snapshot's xmax.
    pub fn commit(&self) -> Result<()> {
        self.admin.sql("INSERT INTO commits DEFAULT VALUES").map(drop)
    }

    /// Waits until the reader has replayed all WAL so far, including that of open transactions.
    pub fn catch_up(&self) -> Result<()> {
        self.commit()?;
        let end = self.admin.sql("SELECT pg_current_wal_flush_lsn()")?;
        let question = format!("SELECT '{end}' <= pg_last_wal_replay_lsn()");
        self.cluster
            .wait_for("replay", SOON, |_| Ok(self.reader.sql(&question)? == "t"))
            .map(drop)
    }

    /// How often the transaction IDs have wrapped around.
    pub fn wraparounds_count(&self) -> Result<u64> {
        Ok(self.admin.sql("SELECT txid_current() >> 32")?.parse()?)
    }
}

/// Creates the locale `swapped`, which sorts `b` before `a`. The host may have only C locales, and a real one is slow to compile.
fn compile_locale(folder: &Path) -> Result<()> {
    let (source, locale) = (folder.join("swapped.def"), folder.join("swapped"));
    std::fs::write(
        &source,
        "LC_COLLATE\norder_start forward\n<U0062>\n<U0061>\nUNDEFINED\norder_end\nEND LC_COLLATE\n",
    )?;
    let output = Command::new("localedef").arg("-i").args([source, locale]).output()?;
    // Status 1 means warnings, here about the missing categories.
    ensure!(matches!(output.status.code(), Some(0 | 1)), "localedef: {output:?}");
    Ok(())
}
