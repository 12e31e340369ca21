//! The files that MariaDB's settings refer to travel with clones and backups.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use harness::Cluster;
use mariadb_tests::up;

use crate::typed;

const SETTINGS: &str = "SELECT @@max_connections, @@GLOBAL.net_retry_count, @@have_ssl";
const EXPECTED: &str = "77\t13\tYES";

#[test]
fn a_clone_has_every_file_and_a_restore_every_file_but_the_private_key() -> Result<()> {
    let (cluster, restored) = (up("m-referenced", &[], &[])?, Cluster::prepare("m-relocated", &[])?);
    let (directory, shelf) = (cluster.directory(), restored.directory().with_file_name("archive"));
    let (here, url) = (directory.display(), format!("file://{}", shelf.display()));
    fs::create_dir(&shelf)?;
    fs::set_permissions(&shelf, fs::Permissions::from_mode(0o777))?;
    fs::create_dir(directory.join("conf.d"))?;
    for (name, text) in [
        (
            "mariadb.cnf",
            format!("!includedir conf.d\nssl_cert = {here}/tls/server.crt\nssl_key = {here}/tls/server.key\n"),
        ),
        (
            "conf.d/a.cnf",
            format!("[mariadbd]\ninit-file = '{here}/init.sql'\n!include {here}/nested.cnf\n"),
        ),
        ("nested.cnf", "[mariadbd]\nmax_connections = 77\n".to_owned()),
        ("init.sql", "SET GLOBAL net_retry_count = 13;\n".to_owned()),
    ] {
        fs::write(directory.join(name), text)?;
    }
    cluster.borealis(&["clone", "copy"])?;
    assert_eq!(typed(&cluster, "copy", SETTINGS)?, EXPECTED);

    cluster.borealis(&["backup", "to", &url])?;
    ensure!(
        cluster
            .borealis(&["backup", "now"])?
            .contains("server.key is not backed up")
    );
    drop(cluster);
    restored.borealis(&["up", "--port", &restored.port().to_string(), "--restore", &url])?;
    assert_eq!(typed(&restored, "main", SETTINGS)?, EXPECTED);
    Ok(())
}
