//! The directory and the backup repository of release 0.1.0 open with this build.

use anyhow::Result;
use harness::Cluster;

use crate::first_release::{self, MAIN_ROWS, ROWS, SNAPSHOT_ROWS};

#[test]
fn a_stored_directory_opens_and_accepts_writes() -> Result<()> {
    let mut cluster = first_release::unpack("upgrade")?;
    cluster.start()?;
    first_release::check_contents(&cluster)?;
    cluster.borealis(&["backtrack", "--list"])?;

    let clusters = ["main", "staging"];
    for name in clusters {
        first_release::sql_on(
            &cluster,
            name,
            &format!("CREATE TABLE upgraded AS SELECT '{name}' AS name"),
        )?;
    }
    // The second start reads what the migration wrote.
    cluster.borealis(&["down"])?;
    cluster.start()?;
    first_release::check_contents(&cluster)?;
    for name in clusters {
        assert_eq!(first_release::sql_on(&cluster, name, "TABLE upgraded")?, name);
    }
    Ok(())
}

#[test]
fn a_stored_backup_and_its_snapshot_are_restored() -> Result<()> {
    let stored = first_release::unpack("repository")?;
    let repository = first_release::repository(&stored);
    let mut cluster = Cluster::prepare("restored", &[])?.without_reader();
    cluster.start_with(&["--restore", &repository])?;
    assert_eq!(cluster.sql(ROWS)?, MAIN_ROWS);

    cluster.borealis(&["restore", "earlier", "--from", &repository, "--snapshot", "kept"])?;
    assert_eq!(first_release::sql_on(&cluster, "earlier", ROWS)?, SNAPSHOT_ROWS);
    Ok(())
}
