//! Hosts that restrict files by group, mount their disks noexec, or have little shared memory.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, SmallDisk, run_tool};

use crate::backup::backups::refused;

/// Debian lets `postgres` read `/etc/ssl/private` through the group `ssl-cert`.
#[test]
fn a_cluster_that_root_starts_has_the_supplementary_groups_of_its_account() -> Result<()> {
    let groups = String::from_utf8(Command::new("id").args(["-G", "postgres"]).output()?.stdout)?;
    let mut expected: Vec<&str> = groups.split_whitespace().collect();
    if !rustix::process::geteuid().is_root() || expected.len() < 2 {
        test_support::skip("it needs root, and a supplementary group of the user postgres");
        return Ok(());
    }
    let cluster = Cluster::up("groups", &[])?;
    if cluster.writer()?["isolation"]["isolated"] == true {
        // The servers' group takes the place of the daemons' primary group.
        expected[0] = "2100000000";
    }
    expected.sort();
    let found = cluster.sql(
        "CREATE TABLE t (ids text); COPY t FROM PROGRAM 'id -G';
         SELECT string_agg(id, ' ' ORDER BY id) FROM t, string_to_table(ids, ' ') id",
    )?;
    assert_eq!(found.lines().last(), Some(&expected.join(" ")[..]));
    Ok(())
}

#[test]
fn a_noexec_mount_is_named_before_anything_is_created() -> Result<()> {
    let cluster = Cluster::prepare("noexec", &[])?;
    std::fs::create_dir(cluster.directory())?;
    let Some(disk) = SmallDisk::mount_if_permitted(cluster.directory(), 1 << 20)? else {
        return Ok(());
    };
    run_tool(Command::new("mount").args(["-o", "remount,noexec"]).arg(disk.folder()))?;
    refused(
        &mut cluster.borealis_command(&["up", "--port", &cluster.port().to_string()]),
        "is mounted noexec",
    )?;
    ensure!(std::fs::read_dir(disk.folder())?.next().is_none());
    Ok(())
}

#[test]
fn a_directory_in_memory_is_refused_until_it_is_declared_temporary() -> Result<()> {
    // The cluster has to end before its disk does.
    let disk;
    let mut cluster = Cluster::prepare("tmpfs", &[])?.without_reader();
    cluster.set_variable("BOREALIS_TEMPORARY", "0");
    std::fs::create_dir(cluster.directory())?;
    disk = SmallDisk::mount_if_permitted(cluster.directory(), 1 << 30)?;
    let Some(disk) = &disk else { return Ok(()) };
    let port = cluster.port().to_string();
    refused(&mut cluster.borealis_command(&["up", "--port", &port]), "is in memory")?;
    ensure!(std::fs::read_dir(disk.folder())?.next().is_none());
    cluster.borealis(&["up", "--port", &port, "--temporary"])?;
    cluster.borealis(&["down"])?;
    cluster.start()
}

/// A container's default: no privileges, and 64 MB of `/dev/shm`.
#[test]
fn an_ordinary_user_runs_a_cluster_with_64_mb_of_shared_memory() -> Result<()> {
    const UP: &str = r#"mount -t tmpfs -o size=64m shm /dev/shm &&
        exec setpriv --reuid nobody --regid nogroup --clear-groups "$@""#;
    if !Command::new("unshare")
        .args(["--mount", "true"])
        .output()?
        .status
        .success()
    {
        test_support::skip("it needs the right to mount");
        return Ok(());
    }
    let mut cluster = Cluster::prepare("container", &[])?;
    // The user may not be allowed to enter the checkout.
    let program = cluster.directory().join("bin/borealis");
    std::fs::create_dir_all(cluster.directory().join("bin"))?;
    std::fs::copy(harness::program(), &program)?;
    run_tool(
        Command::new("chown")
            .args(["-R", "nobody:nogroup"])
            .arg(cluster.directory()),
    )?;
    let up = cluster.borealis_command(&["up", "--port", &cluster.port().to_string()]);
    let mut confined = Command::new("unshare");
    confined
        .args(["--mount", "sh", "-c", UP, "sh"])
        .arg(program)
        .args(up.get_args());
    run_tool(confined.current_dir("/"))?;
    cluster.connect()?;

    // A parallel hash join keeps its table in dynamic shared memory, here more than 64 MB of it.
    cluster
        .sql("CREATE TABLE t AS SELECT n, repeat('x', 1000) AS filler FROM generate_series(1, 80000) n; ANALYZE t")?;
    cluster.replace_writer(&["failover"])?;
    let joined = cluster.sql(
        "SET work_mem = '256MB'; SET enable_mergejoin = off; SET parallel_setup_cost = 0;
         SELECT count(*) FROM t a JOIN t b USING (n) WHERE a.filler >= b.filler",
    )?;
    assert_eq!(joined.lines().last(), Some("80000"));
    Ok(())
}
