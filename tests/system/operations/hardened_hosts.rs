//! Hosts that restrict files by group, or mount their disks noexec.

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
    expected.sort();
    let cluster = Cluster::up("groups", &[])?;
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
