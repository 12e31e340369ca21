//! Each cluster has its own major version, and passes it on to its copies.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, Major, postgresql_major};
use serde_json::Value;

fn sql(directory: &Cluster, name: &str, statements: &str) -> Result<String> {
    let url = directory.borealis(&["connection-string", "--cluster", name])?;
    directory.sql_at(url.trim(), statements)
}

/// Checks that the server and the commands agree on a cluster's version, and returns its folder.
fn check_version(directory: &Cluster, name: &str, major: Major) -> Result<String> {
    let version = sql(directory, name, "SELECT aurora_version()")?;
    ensure!(version.starts_with(&format!("{major}.")), "{name} runs {version}");
    let status: Value = serde_json::from_str(&directory.borealis(&["status", "--json", "--cluster", name])?)?;
    assert_eq!(status["volume"]["engine_version"], major.to_string());
    let listed: Vec<Value> = serde_json::from_str(&directory.borealis(&["cluster", "list", "--json"])?)?;
    let own = listed.iter().find(|one| one["name"] == name).context("it is listed")?;
    assert_eq!(own["engine_version"], major.to_string());
    Ok(own["directory"].as_str().context("its folder")?.to_owned())
}

#[test]
fn a_cluster_shows_its_version_and_keeps_it() -> Result<()> {
    let (cluster, major) = (Cluster::up_without_reader("version", &[])?, postgresql_major());
    check_version(&cluster, "main", major)?;
    let file = fs::read_to_string(cluster.directory().join("cluster.json"))?;
    assert_eq!(
        file.contains("major"),
        major != Major::V15,
        "earlier releases refuse unknown fields"
    );

    let other = if major == Major::V18 { "17" } else { "18" };
    ensure!(
        cluster
            .refusal(&["up", "--engine-version", other])?
            .contains(&format!("runs PostgreSQL {major}, not {other}"))
    );
    let create = |version: String| cluster.refusal(&["cluster", "create", "new", "--engine-version", &version]);
    ensure!(create(format!("{major}.99"))?.contains(".99 or a later"));
    fs::remove_file(cluster.directory().join(pg_settings::library_path(major)))?;
    ensure!(create(major.to_string())?.contains("has no library"));
    Ok(())
}

#[test]
#[ignore = "needs all major versions of PostgreSQL"]
fn all_versions_run_side_by_side_and_copies_keep_theirs() -> Result<()> {
    if !harness::has_versions(&Major::ALL) {
        return Ok(());
    }
    let directory = Cluster::up_without_reader("majors", &[])?;
    let stores = directory.directory().with_file_name("stores");
    fs::create_dir(&stores)?;
    fs::set_permissions(&stores, PermissionsExt::from_mode(0o777))?;
    for major in Major::ALL {
        let (name, version) = (&format!("v{major}"), &major.to_string());
        let run = |arguments: &[&str]| directory.borealis(&[arguments, &["--cluster", name]].concat());
        directory.borealis(&["cluster", "create", name, "--engine-version", version, "--readers", "0"])?;
        let folder = check_version(&directory, name, major)?;
        sql(&directory, name, "CREATE TABLE t AS SELECT 42 AS n")?;
        assert_eq!(
            run(&["parameter", "set", "transaction_timeout=1h"]).is_ok(),
            Major::V17 <= major
        );
        if Major::V16 <= major {
            fs::create_dir(format!("{folder}/rules"))?;
            fs::copy(format!("{folder}/pg_hba.conf"), format!("{folder}/rules/all.conf"))?;
            fs::set_permissions(format!("{folder}/rules/all.conf"), PermissionsExt::from_mode(0o644))?;
            fs::write(format!("{folder}/pg_hba.conf"), format!("include_dir {folder}/rules\n"))?;
        }
        run(&["reload"])?;
        let store = format!("file://{}/{name}", stores.display());
        run(&["backup", "to", &store])?;
        run(&["snapshot", "create", "first"])?;
        if major == Major::V18 {
            run(&[
                "snapshot",
                "export",
                "first",
                "--to",
                &format!("file://{}", stores.display()),
            ])?;
        }
        for command in [&["clone", "copy"][..], &["restore", "copy", "--snapshot", "first"]] {
            run(command)?;
            check_version(&directory, "copy", major)?;
            assert_eq!(sql(&directory, "copy", "TABLE t")?, "42");
            directory.borealis(&["cluster", "stop", "copy"])?;
            directory.borealis(&["cluster", "remove", "copy", "--yes"])?;
        }
    }
    Ok(())
}
