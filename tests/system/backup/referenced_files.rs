//! The files that PostgreSQL's settings refer to travel with clones and backups.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::{Cluster, Session, run_tool};

use crate::backup::backups::{Shelf, files};

const SETTINGS: &str = "SELECT current_setting('work_mem'), current_setting('lock_timeout'), current_setting('ssl'),
    (SELECT user_name FROM pg_hba_file_rules WHERE 'ann' = ANY (user_name)), (SELECT sys_name FROM pg_ident_file_mappings)";
const EXPECTED: &str = "7MB|9min|on|{ann,bob}|bob";

fn configure(cluster: &Cluster, shelf: &Shelf) -> Result<()> {
    let (directory, outside) = (cluster.directory(), shelf.path("site.conf"));
    let here = directory.display();
    ["lists", "conf.d", "empty.d"]
        .iter()
        .try_for_each(|name| fs::create_dir(directory.join(name)))?;
    run_tool(Command::new("cp").args(["-a", "tls", "pki"]).current_dir(directory))?;
    fs::write(&outside, "lock_timeout = '9min'")?;
    let settings = format!(
        "include_dir '{here}/conf.d'\ninclude_dir 'empty.d'\ninclude '{}'\nssl = on\nssl_ca_file = '{here}/tls/ca.crt'\n\
         ssl_cert_file = '{here}/pki/server.crt'\nssl_key_file = '{here}/pki/server.key'\n",
        outside.display()
    );
    let rules = fs::read_to_string(directory.join("pg_hba.conf"))? + "local all @lists/admins reject\n";
    for (name, text) in [
        ("postgresql.conf", &settings[..]),
        ("conf.d/memory.conf", "work_mem = 7MB"),
        ("pg_hba.conf", &rules),
        ("pg_ident.conf", &format!("staff @{here}/lists/more postgres\n")),
        ("lists/admins", "ann, @more\n"),
        ("lists/more", "bob\n"),
    ] {
        fs::write(directory.join(name), text)?;
    }
    Ok(())
}

#[test]
fn a_clone_has_every_file_and_a_restore_every_file_but_the_private_key() -> Result<()> {
    let (shelf, cluster) = (Shelf::new("shelf")?, Cluster::up("referenced", &[])?);
    configure(&cluster, &shelf)?;
    let clone = Session::open(&cluster.printed_endpoint(&cluster.borealis(&["clone", "copy"])?)?)?;
    assert_eq!(clone.sql(SETTINGS)?, EXPECTED);
    ensure!(clone.sql("SHOW ssl_key_file")?.contains("/clusters/"));

    cluster.borealis(&["backup", "to", &shelf.url("shop")])?;
    let said = cluster.borealis(&["backup", "now"])?;
    ensure!(said.contains("pki/server.key is not backed up"), "{said}");
    for object in files(&shelf.path("shop/data"))? {
        ensure!(!String::from_utf8_lossy(&fs::read(object)?).contains("PRIVATE KEY"));
    }
    let authority = fs::read(cluster.directory().join("tls/ca.crt"))?;
    drop((clone, cluster));
    fs::remove_file(shelf.path("site.conf"))?;

    let mut restored = Cluster::prepare("relocated", &[])?;
    let output = restored.borealis_output(&[
        "up",
        "--port",
        &restored.port().to_string(),
        "--restore",
        &shelf.url("shop"),
    ])?;
    let warnings = String::from_utf8(output.stderr)?;
    for words in ["site.conf is not on this host", "server.key is not used"] {
        ensure!(output.status.success() && warnings.contains(words), "{warnings}");
    }
    restored.connect()?;
    assert_eq!(restored.sql(SETTINGS)?, EXPECTED);
    assert_eq!(fs::read(restored.sql("SHOW ssl_ca_file")?)?, authority);
    ensure!(!shelf.path("site.conf").exists());
    Ok(())
}
