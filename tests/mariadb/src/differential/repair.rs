//! A row that differs on the follower alone, which only the comparison of the instances can find.

use std::fs::{self, File};
use std::io::{self, Write};
use std::net::Shutdown;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;

use anyhow::{Context, Result, ensure};
use harness::SOON;

use super::Trial;
use crate::sql;

impl Trial {
    /// Changes a row in the memory of this follower. The row lies beyond the first part of its table, and its key has two columns.
    pub fn alter_row_until_repaired(&self, name: &str) -> Result<()> {
        const NOTE: &str = "SELECT note FROM shop.t WHERE n = 4999";
        if !rustix::process::geteuid().is_root() {
            test_support::skip("only root can change the memory of a server");
            return Ok(());
        }
        let cluster = &self.cluster;
        sql(cluster, "DROP DATABASE d; CREATE DATABASE shop; USE shop; CREATE TABLE t (kind VARCHAR(9), n INT, note TEXT, PRIMARY KEY (kind, n));
        INSERT t WITH RECURSIVE s (n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM s WHERE n < 99)
        SELECT CONCAT('é', n % 2), n, IF(n = 4999, 'the right value', '') FROM (SELECT 100 * a.n + b.n AS n FROM s a, s b WHERE a.n < 50) x")?;
        let shows = |note: &str| cluster.wait_for(note, 2 * SOON, |_| Ok(self.follower()?.sql(NOTE)? == note));
        shows("the right value")?;
        let status = cluster.status()?;
        let instance = status["instances"]
            .as_array()
            .and_then(|all| all.iter().find(|one| one["name"] == name));
        overwrite_memory(
            &instance.context("the follower")?["pid"].to_string(),
            b"the right value",
            b"the wrong value",
        )?;
        cluster.wait_for("the comparison", 3 * SOON, |_| {
            sql(cluster, "UPDATE marks.m SET u = UUID()")?;
            (0..50).try_for_each(|_| query_in_local_session(self))?;
            Ok(0 < self.events_count("rows-differed")? && 0 < self.events_count("`shop`.`t`")?)
        })?;
        shows("the right value").map(drop)
    }
}

/// Its temporary tables must not get the names of those of the comparison, which also runs in a local session.
fn query_in_local_session(trial: &Trial) -> Result<()> {
    let columns =
        ["SELECT column_default FROM information_schema.columns WHERE table_schema = 'shop'"; 20].join(" UNION ALL ");
    let mut socket = UnixStream::connect(
        trial
            .cluster
            .directory()
            .join("instances/instance-1/sockets/maintenance"),
    )?;
    write!(socket, "SELECT COUNT(*) FROM ({columns}) AS found")?;
    socket.shutdown(Shutdown::Write)?;
    assert_eq!(io::read_to_string(socket)?.lines().next(), Some("60"));
    Ok(())
}

/// Changes the buffer pool, which is the memory that is left out of core dumps.
fn overwrite_memory(pid: &str, old: &[u8], new: &[u8]) -> Result<()> {
    let memory = File::options()
        .read(true)
        .write(true)
        .open(format!("/proc/{pid}/mem"))?;
    let (mut range, mut addresses) = (0..0, Vec::new());
    for line in fs::read_to_string(format!("/proc/{pid}/smaps"))?.lines() {
        if let Some((start, end)) = line.split(' ').next().and_then(|first| first.split_once('-')) {
            range = u64::from_str_radix(start, 16)?..u64::from_str_radix(end, 16)?;
        } else if line.starts_with("VmFlags: rd wr") && line.contains(" dd") {
            let mut bytes = vec![0; (range.end - range.start).min(64 << 20) as usize];
            memory.read_exact_at(&mut bytes, range.start)?;
            for at in (0..bytes.len()).filter(|at| bytes[*at] == old[0] && bytes[*at..].starts_with(old)) {
                addresses.push(range.start + at as u64);
            }
        }
    }
    ensure!(!addresses.is_empty(), "the row is not in the buffer pool");
    // The search takes seconds, in which a repair of the first change would end the process.
    Ok(addresses.into_iter().try_for_each(|at| memory.write_all_at(new, at))?)
}
