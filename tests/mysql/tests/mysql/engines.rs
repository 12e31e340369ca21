//! Where the server comes from.

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Result, ensure};
use harness::{Cluster, SOON};

use crate::{ENGINE, SERVER_VARIABLE, server, sql};

fn maker(cluster: &mut Cluster) -> Result<String> {
    cluster.connect()?;
    sql(cluster.url(), "SELECT @@version_comment")
}

fn start(cluster: &Cluster, server: Option<&Path>) -> Result<String> {
    let mut command = cluster.borealis_command(&[&["up", "--port", &cluster.port().to_string()][..], &ENGINE].concat());
    let output = command.envs(server.map(|server| (SERVER_VARIABLE, server))).output()?;
    Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
}

#[test]
fn an_own_build_is_remembered_and_tested_once() -> Result<()> {
    let Some(server) = server() else { return Ok(()) };
    let mut cluster = Cluster::prepare("y-build", &[])?;
    let own = cluster.directory().with_file_name("own");
    // The two names have the same length.
    let script = r#"mkdir -p "$1/bin"; cd "$1"; ln -s "${0%/bin/mysqld}"/lib "${0%/bin/mysqld}"/share .
        cp "${0%d}" "${0%mysqld}my_print_defaults" bin; LC_ALL=C sed 's/conda-forge\x00/their-build\x00/g; s/(conda-forge)/(their-build)/g' "$0" >bin/mysqld
        chmod 755 bin/mysqld"#;
    let made = Command::new("sh").args(["-ec", script, &server]).arg(&own).status()?;
    ensure!(made.success(), "the server was not copied");

    let said = start(&cluster, Some(&own.join("bin/mysqld")))?;
    ensure!(
        said.contains("creating a MySQL 8.4 cluster") && said.contains("(their-build) on a scratch cluster"),
        "{said}"
    );
    cluster.borealis(&["down"])?;
    let said = start(&cluster, None)?;
    ensure!(said.contains("cluster endpoint") && !said.contains("testing"), "{said}");
    assert_eq!(maker(&mut cluster)?, "their-build");
    let listed = cluster.borealis(&["engine", "list"])?;
    ensure!(listed.contains("own/bin/mysqld"), "{listed}");
    Ok(())
}

#[test]
#[ignore = "downloads a server"]
fn an_interrupted_installation_is_not_used_and_is_repeated() -> Result<()> {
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
    let said = start(&cluster, None)?;
    ensure!(said.contains("cluster endpoint") && !said.contains("testing"), "{said}");
    assert_eq!(maker(&mut cluster)?, "conda-forge");
    Ok(())
}
