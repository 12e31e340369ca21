//! Where the server comes from.

use std::process::Stdio;

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};

use crate::{ENGINE, SERVER_VARIABLE, server, sql};

/// Copies the installation of `$server` with another maker, whose name has the same length.
const COPY: &str = r#"mkdir -p /run/disk/own/bin; cd /run/disk/own; ln -s "${server%/bin/mysqld}"/lib "${server%/bin/mysqld}"/share .
    cp "${server%d}" "${server%mysqld}my_print_defaults" bin
    LC_ALL=C sed 's/conda-forge\x00/their-build\x00/g; s/(conda-forge)/(their-build)/g' "$server" >bin/mysqld; chmod 755 bin/mysqld"#;

#[test]
#[ignore = "repeats a scenario of MariaDB"]
fn an_own_build_is_remembered_and_tested_once() -> Result<()> {
    let Some(server) = server() else { return Ok(()) };
    // The scratch cluster takes any free ports, also those that other tests have reserved.
    harness::hosts::isolated(|network| {
        let host = network.add_host("a")?;
        host.shell(&format!("server='{server}'; {COPY}"))?;
        let said = host.shell(&format!(
            "{SERVER_VARIABLE}=/run/disk/own/bin/mysqld borealis up {}",
            ENGINE.join(" ")
        ))?;
        ensure!(
            said.contains("creating a MySQL 8.4 cluster") && said.contains("(their-build) on a scratch cluster"),
            "{said}"
        );
        let said = host.shell("borealis down; borealis up")?;
        ensure!(!said.contains("testing"), "{said}");
        assert_eq!(
            host.borealis(&["sql", "--", "-Ne", "SELECT @@version_comment"])?.trim(),
            "their-build"
        );
        let listed = host.borealis(&["engine", "list"])?;
        ensure!(listed.contains("own/bin/mysqld"), "{listed}");
        Ok(())
    })
}

#[test]
fn an_interrupted_installation_is_not_used_and_is_repeated() -> Result<()> {
    // The tests' own server comes from conda-forge, so the packages are cached.
    let Some(_) = server() else { return Ok(()) };
    let mut cluster = Cluster::prepare("y-install", &[])?;
    let engines = cluster.directory().with_file_name("engines");
    cluster.set_variable("BOREALIS_ENGINES", &engines.display().to_string());
    let (install, server) = (
        ["engine", "install", "mysql", "8.4"],
        engines.join("mysql-8.4/bin/mysqld"),
    );
    let mut first = cluster.borealis_command(&install).stdout(Stdio::null()).spawn()?;
    let began = cluster.wait_for("the first files", 10 * SOON, |_| {
        Ok(engines.join("mysql-8.4/lib").exists())
    });
    first.kill().and(first.wait())?;
    began?;
    let is_listed = || {
        Ok::<_, anyhow::Error>(
            cluster
                .borealis(&["engine"])?
                .contains(&format!("  {}", server.display())),
        )
    };
    ensure!(!is_listed()?, "an incomplete installation is listed");
    // The package manager may still have the lock.
    cluster.wait_for("the installation", 10 * SOON, |_| {
        Ok(cluster.borealis(&install)?.contains("8.4.2 is installed"))
    })?;
    ensure!(is_listed()?, "the installation is not listed");
    let said = cluster.borealis(&[&["up", "--port", &cluster.port().to_string()][..], &ENGINE].concat())?;
    ensure!(said.contains("cluster endpoint") && !said.contains("testing"), "{said}");
    cluster.connect()?;
    assert_eq!(sql(cluster.url(), "SELECT @@version_comment")?, "conda-forge");
    Ok(())
}
