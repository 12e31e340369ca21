//! The first start of a further cluster. Its database has the original's superuser: before any client gets in, that gets a password of
//! its own. MariaDB's instance sees to that by itself, and has no inherited rules.

use std::cell::RefCell;
use std::process::Stdio;
use std::rc::Weak;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use compute::pin::Pin;
use compute::status::InstanceState;
use supervision::Process;
use tokio::io::AsyncWriteExt;

use super::Agent;
use super::orders::Shared;
use crate::asking::instance_status;
use crate::engines::postgresql::{NO_CONNECTION, inherited_hba};
use crate::layout::{Cluster, InstanceEntry, Layout, Stage};

const POLL: Duration = Duration::from_millis(10);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Its owner may have dropped either.
const DATABASES: [&str; 2] = ["postgres", "template1"];
/// Whatever the database or the role have as their defaults.
const OPTIONS: &str = "-c default_transaction_read_only=off -c statement_timeout=0 -c log_statement=none";

/// Returns once the cluster is ready or removed.
pub(super) async fn attend(agent: Weak<RefCell<Agent>>) {
    while let Some(agent) = agent.upgrade() {
        let stage = agent.borrow().cluster.stage();
        match stage {
            Stage::Ready | Stage::Removed => return,
            Stage::Unfinished => {}
            Stage::Newborn => {
                if let Err(error) = finish(&agent).await {
                    tracing::warn!(cluster = agent.borrow().layout.name(), "cluster.finish: {error:#}");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Does nothing while the writer is not there. It may break off anywhere and be done again.
async fn finish(agent: &Shared) -> Result<()> {
    let (layout, cluster) = (agent.borrow().layout.clone(), agent.borrow().cluster.clone());
    let writer = cluster.writer().context("no instance is the writer")?;
    let postmaster = async || {
        let status = instance_status(&layout, &writer.name).await?;
        status
            .postmaster_pid
            .filter(|_| status.state == InstanceState::Available)
    };
    let Some(pid) = postmaster().await else { return Ok(()) };
    let mut has_old_password = false;
    if inherited_hba(&layout).try_exists()? {
        has_old_password = !set_password(&layout, writer).await?;
        if has_old_password && postmaster().await != Some(pid) {
            bail!("PostgreSQL has ended meanwhile");
        }
        std::fs::rename(inherited_hba(&layout), layout.directory().join("pg_hba.conf"))?;
    }
    if let Some(signal) = cluster.engine.facts().reload_signal {
        Process::of(pid).context("the server has ended")?.signal(signal)?;
    }
    let pin = Pin::take(&layout.feed_socket(&writer.name)).await?;
    let ready = |cluster: &mut Cluster| {
        if let Some(further) = cluster
            .further
            .as_mut()
            .filter(|further| further.stage == Stage::Newborn)
        {
            (further.stage, further.born_lsn, further.has_old_password) =
                (Stage::Ready, pin.durable.raw(), has_old_password);
        }
        Ok(())
    };
    super::readers::change(&mut agent.borrow_mut(), ready)?;
    // What is due starts at once.
    super::look(agent);
    Ok(())
}

/// `false`: PostgreSQL lets no role `postgres` into the usual databases.
async fn set_password(layout: &Layout, writer: &InstanceEntry) -> Result<bool> {
    // Hashed here: the password stands in no statement.
    let verifier = postgres_protocol::password::scram_sha_256(layout.password()?.as_bytes());
    for database in DATABASES {
        let mut psql = tokio::process::Command::new(Layout::postgresql_bin().join("psql"))
            .args([
                "-Xqw",
                "-v",
                "ON_ERROR_STOP=1",
                "-U",
                "postgres",
                "-d",
                database,
                "-p",
                &writer.port.to_string(),
                "-h",
            ])
            .arg(layout.directory().join("instances").join(&writer.name).join("sockets"))
            .env_clear()
            .env("PGOPTIONS", OPTIONS)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .context("start psql")?;
        let statement = format!("ALTER ROLE postgres PASSWORD '{verifier}';\n");
        let written = psql
            .stdin
            .take()
            .context("psql's input")?
            .write_all(statement.as_bytes())
            .await;
        let output = psql.wait_with_output().await?;
        let said = String::from_utf8_lossy(&output.stderr);
        match output.status.code() {
            Some(0) => return Ok(written.map(|()| true)?),
            Some(NO_CONNECTION) => tracing::warn!(database, %said, "cluster.finish: the superuser is not let in"),
            _ => bail!(
                "psql ended ({}): {}",
                output.status,
                said.lines().next().unwrap_or_default()
            ),
        }
    }
    Ok(false)
}
