//! A database superuser reaches nothing of the daemons and of other clusters.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON, Session, run_tool};
use serde_json::Value;

use crate::backup::backups::{Shelf, files, refused};

const MASTER_KEY: &str = "a master key of thirty-two bytes";

/// The output of a shell command that the server runs.
fn shell(session: &Session, command: &str) -> Result<String> {
    session.sql(&format!(
        "CREATE TEMPORARY TABLE IF NOT EXISTS output (line text); TRUNCATE output;
         COPY output FROM PROGRAM $shell$({command}) 2>&1; true$shell$"
    ))?;
    session.sql("SELECT coalesce(string_agg(line, ' '), '') FROM output")
}

/// The files and sockets of the directory that the server can read or write, outside its cluster's `instances`.
fn reachable(cluster: &Cluster, session: &Session, instances: &str) -> Result<Vec<String>> {
    let (directory, list) = (cluster.directory(), cluster.directory().with_file_name("paths"));
    let mut find = Command::new("find");
    find.args([
        ".",
        "-path",
        &format!("./{instances}"),
        "-prune",
        "-o",
        "-printf",
        "%P\\n",
    ]);
    fs::write(&list, find.current_dir(directory).output()?.stdout)?;
    let found = shell(
        session,
        &format!(
            r#"cd {}; while read path; do [ -r "$path" -o -w "$path" ] && echo "$path"; done <{} | LC_ALL=C sort"#,
            directory.display(),
            list.display()
        ),
    )?;
    Ok(found.split(' ').map(str::to_owned).collect())
}

/// Writes a file that only the daemons' user and group may read.
fn write_private(cluster: &Cluster, path: &Path, text: &str) -> Result<()> {
    let owner = cluster.directory().metadata()?;
    fs::write(path, text)?;
    chown(path, Some(owner.uid()), Some(owner.gid()))?;
    Ok(fs::set_permissions(path, PermissionsExt::from_mode(0o640))?)
}

#[test]
fn a_superuser_reaches_no_secret_no_daemon_and_no_other_cluster() -> Result<()> {
    let mut cluster = Cluster::prepare("isolated", &[])?.without_reader();
    cluster.set_variable("VAULT_TOKEN", "a-credential");
    cluster.start()?;
    let Some(user) = cluster.server_user()? else {
        return Ok(());
    };
    let (shelf, directory) = (Shelf::new("isolated-shelf")?, cluster.directory().display());
    write_private(&cluster, &shelf.path("master.key"), MASTER_KEY)?;
    cluster.borealis(&["backup", "to", &shelf.url("shop")])?;
    let clone = Session::open(&cluster.printed_endpoint(&cluster.borealis(&["clone", "other"])?)?)?;
    let main = Session::open(cluster.url())?;
    assert_eq!(shell(&main, "id -u")?, user.to_string());
    assert_ne!(shell(&clone, "id -u")?, user.to_string());
    ensure!(cluster.borealis(&["status"])?.contains("isolation: on"));

    for (session, prefix) in [(&main, ""), (&clone, "clusters/1/")] {
        let own = [
            "pg_hba.conf",
            "pg_ident.conf",
            "postgresql.auto.conf",
            "postgresql.conf",
            "run/endpoint.sock",
            "run/instance-1.lease",
            "run/instance-1.server",
        ];
        let mut found = reachable(&cluster, session, &format!("{prefix}instances"))?;
        found
            .retain(|path| !path.starts_with("lib/") && *path != format!("{prefix}config/postgresql-environment.conf"));
        assert_eq!(found, own.map(|name| format!("{prefix}{name}")));
    }
    let outside = [shelf.path("master.key"), shelf.path("shop/data")];
    let inside =
        ["secrets/cluster", "tls/ca.key", "clusters/1/secrets/password"].map(|name| cluster.directory().join(name));
    for path in outside.iter().chain(&inside) {
        let refusal = main.refusal(&format!("SELECT pg_read_file('{}')", path.display()))?;
        ensure!(refusal.contains("Permission denied"), "{refusal}");
    }
    let changed = shell(
        &main,
        &format!(
            "cd {directory}; for path in . instances lib/borealis.so pg_hba.conf postgresql.auto.conf; do [ -w $path ] && echo $path; done"
        ),
    )?;
    assert_eq!(changed, "");

    check_processes(&cluster, &main, &clone.sql("SELECT pg_backend_pid()")?)?;
    check_deputies(&cluster, &main, &shelf)
}

fn check_processes(cluster: &Cluster, session: &Session, other_server: &str) -> Result<()> {
    let mut pids = vec![other_server.to_owned()];
    for name in ["agent", "control", "storage-1", "instance-1", "proxy", "api", "backup"] {
        let file = fs::read_to_string(cluster.directory().join(format!("run/{name}.pid")))?;
        pids.extend(file.split(' ').next().map(str::to_owned));
    }
    for pid in pids {
        let said = shell(
            session,
            &format!("cd /proc/{pid}; LC_ALL=C; kill -0 {pid}; cat environ mem; ls fd"),
        )?;
        ensure!(
            said.contains("not permitted") && said.matches("Permission denied").count() == 3,
            "{said}"
        );
        let map = fs::read_to_string(format!("/proc/{pid}/uid_map"))?;
        ensure!(map.split_whitespace().all(|id| id != "0"), "root is mapped: {map}");
    }
    let privileges = shell(
        session,
        "echo $(grep -E 'CapPrm|CapAmb|NoNewPrivs' /proc/self/status) $VAULT_TOKEN",
    )?;
    assert_eq!(
        privileges,
        "CapPrm: 0000000000000000 CapAmb: 0000000000000000 NoNewPrivs: 1"
    );
    Ok(())
}

/// The daemons neither read nor write a secret because a setting or a link of the server names it.
fn check_deputies(cluster: &Cluster, session: &Session, shelf: &Shelf) -> Result<()> {
    let key = shelf.path("master.key").display().to_string();
    // With TLS, the server would refuse a file that it cannot read.
    session.sql("ALTER SYSTEM SET ssl = off")?;
    session.sql(&format!("ALTER SYSTEM SET ssl_ca_file = '{key}'"))?;
    session.sql("ALTER SYSTEM SET ssl_crl_file = 'link'")?;
    let links = format!("for name in link managed-parameters.conf; do ln -sf {key} $name; done");
    assert_eq!(shell(session, &links)?, "");
    let reloaded = String::from_utf8(cluster.borealis_output(&["reload"])?.stderr)?;
    ensure!(reloaded.contains("Permission denied"), "{reloaded}");
    assert_eq!(shell(session, "rm managed-parameters.conf")?, "");
    let said = cluster.borealis(&["backup", "now"])?;
    ensure!(said.matches("not a TLS file").count() == 2, "{said}");
    for object in files(&shelf.path("shop/data"))? {
        ensure!(!String::from_utf8_lossy(&fs::read(object)?).contains(MASTER_KEY));
    }

    // The next writer copies unknown files, and takes over a `postgresql.auto.conf` that is no link.
    let include = format!(r#"rm postgresql.auto.conf; echo "include_if_exists '{key}'" >postgresql.auto.conf"#);
    assert_eq!(shell(session, &include)?, "");
    cluster.replace_writer(&["failover"])?;
    ensure!(shell(&Session::open(cluster.url())?, "cat link")?.contains("Permission denied"));
    ensure!(!fs::read_to_string(cluster.directory().join("postgresql.auto.conf"))?.contains("include"));
    assert_eq!(fs::read_to_string(key)?, MASTER_KEY);

    // The server may not signal its instance process, but it can ask it to crash.
    harness::expect_restart(harness::INSTANCES);
    let instance = cluster.writer()?["process_pid"].clone();
    Session::open(cluster.url())?.refusal("SELECT aurora_inject_crash('node')")?;
    cluster.wait_for("another instance process", SOON, |cluster| {
        Ok(cluster.writer()?["process_pid"] != instance)
    })?;
    Ok(())
}

#[test]
fn an_operators_files_and_peer_logins_work_with_and_without_isolation() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("isolation-off", &[])?;
    let Some(user) = cluster.server_user()? else {
        return Ok(());
    };
    let (directory, owner) = (cluster.directory().to_owned(), cluster.directory().metadata()?);
    // Debian keeps keys in this way.
    let key = directory.with_file_name("root.key");
    write_private(&cluster, &key, &fs::read_to_string(directory.join("tls/server.key"))?)?;
    chown(&key, Some(0), None)?;
    let rules = "local all all peer map=owners\n".to_owned() + &fs::read_to_string(directory.join("pg_hba.conf"))?;
    for (name, text) in [
        ("pg_hba.conf", &rules[..]),
        ("pg_ident.conf", "owners root postgres\nowners postgres postgres\n"),
        ("more.conf", &format!("ssl = on\nssl_key_file = '{}'\n", key.display())),
        ("postgresql.conf", "include 'more.conf'\n"),
    ] {
        write_private(&cluster, &directory.join("edited"), text)?;
        fs::rename(directory.join("edited"), directory.join(name))?;
    }
    cluster.sql("SELECT pg_reload_conf()")?;
    let encrypted = format!("{}?sslmode=require", cluster.url());
    cluster.wait_for("TLS", SOON, |_| {
        Ok(Command::new("psql")
            .args(["-Xc", "", &encrypted])
            .output()?
            .status
            .success())
    })?;
    let port = cluster.writer()?["address"]
        .as_str()
        .and_then(|address| Some(address.split_once(':')?.1.to_owned()));
    let socket = format!(
        "host={}/instances/instance-1/sockets port={} user=postgres",
        directory.display(),
        port.context("a port")?
    );
    for name in ["root", "postgres"] {
        run_tool(
            Command::new("runuser")
                .args(["-u", name, "--", "psql", "-Xwc", "", &socket])
                .current_dir("/"),
        )?;
    }

    let outside = directory.with_file_name("site.conf");
    write_private(&cluster, &outside, "work_mem = 7MB")?;
    fs::write(
        directory.join("more.conf"),
        format!("include_if_exists '{}'", outside.display()),
    )?;
    refused(
        &mut cluster.borealis_command(&["reload"]),
        &format!("setfacl -m u:{user}"),
    )?;

    cluster.kill_everything()?;
    let mut as_owner = Command::new("runuser");
    as_owner
        .args(["-u", "postgres", "--"])
        .arg(directory.join("bin/borealis"));
    refused(
        as_owner.args(["up", "--dir"]).arg(&directory).current_dir("/"),
        "as root",
    )?;
    cluster.start_with(&["--isolation", "off"])?;
    assert_eq!(cluster.sql("SHOW work_mem")?, "7MB");
    assert_eq!(shell(&Session::open(cluster.url())?, "id -u")?, owner.uid().to_string());
    assert_eq!(cluster.writer()?["isolation"]["isolated"], Value::Bool(false));
    ensure!(cluster.borealis(&["status"])?.contains("isolation: off; the setting"));
    assert_eq!(directory.metadata()?.mode() & 0o777, 0o700);
    Ok(())
}

#[test]
fn isolation_ends_only_when_the_operator_turns_it_off() -> Result<()> {
    let mut cluster = Cluster::up_without_reader("unisolated", &[])?;
    if cluster.server_user()?.is_none() {
        return Ok(());
    }
    cluster.borealis(&["down"])?;
    // The servers' user could no longer reach the directory.
    let (parent, owner) = (cluster.directory().with_file_name(""), cluster.directory().metadata()?);
    chown(&parent, Some(owner.uid()), None)?;
    fs::set_permissions(&parent, PermissionsExt::from_mode(0o700))?;
    refused(&mut cluster.borealis_command(&["up"]), "would not be isolated")?;
    cluster.start_with(&["--isolation", "off"])?;
    let findings = String::from_utf8(cluster.borealis_output(&["doctor"])?.stdout)?;
    ensure!(findings.contains("is not isolated"), "{findings}");
    Ok(())
}
