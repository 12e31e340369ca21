//! An account with the FILE privilege reaches nothing of the daemons.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

use anyhow::{Result, ensure};
use harness::run_tool;
use mariadb_tests::{SMALLEST_POOL, sql, up};

use crate::error_of;

#[test]
fn the_file_privilege_reaches_no_file_of_the_daemons() -> Result<()> {
    let cluster = up("m-isolated", &[SMALLEST_POOL, "ssl=on", "general_log=on"], &[])?;
    let Some(user) = cluster.server_user()? else {
        return Ok(());
    };
    let (directory, instance) = (cluster.directory(), cluster.directory().join("instances/instance-1"));
    let (own, planted) = (instance.join("own"), directory.join("planted"));
    sql(&cluster, &format!("SELECT 'x' INTO DUMPFILE '{}'", own.display()))?;
    assert_eq!(own.metadata()?.uid(), user);
    assert_eq!(sql(&cluster, &format!("SELECT LOAD_FILE('{}')", own.display()))?, "x");
    for name in [
        "secrets/cluster",
        "control/metadata.redb",
        "storage/storage-1/node.json",
    ] {
        // MariaDB itself refuses a file that is not readable by all users.
        let path = directory.join(name);
        fs::set_permissions(&path, PermissionsExt::from_mode(0o644))?;
        assert_eq!(
            sql(&cluster, &format!("SELECT LOAD_FILE('{}') IS NULL", path.display()))?,
            "1",
            "{name}"
        );
    }
    let refusal = error_of(sql(&cluster, &format!("SELECT 1 INTO OUTFILE '{}'", planted.display())));
    ensure!(refusal.contains("Permission denied"), "{refusal}");

    // The key, the query log and root's login through the socket still work.
    assert_eq!(sql(&cluster, "FLUSH SSL; SELECT @@have_ssl")?, "YES");
    ensure!(fs::read_to_string(directory.join("log/mariadb-general.log"))?.contains("FLUSH SSL"));
    let client = ["--no-defaults", "--skip-ssl", "--user=root", "--execute=DO 1"];
    run_tool(
        Command::new("mariadb")
            .args(client)
            .arg("--socket")
            .arg(instance.join("sockets/mariadb")),
    )?;
    let mut over_tcp = Command::new("mariadb");
    over_tcp
        .args(client)
        .args(["--host=127.0.0.1", &format!("--port={}", cluster.port())]);
    ensure!(String::from_utf8(over_tcp.output()?.stderr)?.contains("Access denied"));
    Ok(())
}
