//! The files of PostgreSQL's settings: a person's own are read, named, and never lost.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};

fn write(cluster: &Cluster, name: &str, text: &[u8]) -> Result<PathBuf> {
    let path = cluster.directory().join(name);
    std::fs::create_dir_all(path.parent().context("a file has a folder")?)?;
    std::fs::write(&path, text)?;
    Ok(path)
}

fn next_writer(cluster: &Cluster) -> Result<()> {
    cluster.kill_writer()
}

#[test]
fn a_persons_own_files_are_read_with_what_they_include() -> Result<()> {
    let cluster = Cluster::up_without_reader("included", &["temp_buffers=9MB"])?;
    write(&cluster, "conf.d/b.conf", b"work_mem = 5MB")?;
    let included = write(
        &cluster,
        "conf.d/a.conf",
        b"work_mem = 3MB\nmaintenance_work_mem = 6MB\n",
    )?;
    let own = write(
        &cluster,
        "postgresql.conf",
        b"\xEF\xBB\xBF# begun with a mark\r\ntemp_buffers = 1MB\r\ninclude_dir 'conf.d'\r\ninclude_if_exists 'nowhere'\r\nmax_connections = 50",
    )?;
    next_writer(&cluster)?;
    for (setting, value) in [
        ("work_mem", "5MB"),
        ("maintenance_work_mem", "6MB"),
        ("max_connections", "50"),
        ("temp_buffers", "9MB"),
    ] {
        ensure!(cluster.sql(&format!("SHOW {setting}"))? == value, "{setting}");
    }
    let place = |setting: &str| {
        cluster.sql(&format!(
            "SELECT sourcefile || ':' || sourceline FROM pg_settings WHERE name = '{setting}'"
        ))
    };
    ensure!(place("maintenance_work_mem")? == format!("{}:2", included.display()));
    ensure!(place("max_connections")? == format!("{}:5", own.display()));
    // Without a restart, too.
    write(&cluster, "conf.d/b.conf", b"work_mem = 7MB")?;
    cluster.sql("SELECT pg_reload_conf()")?;
    cluster.wait_for("the new value", SOON, |cluster| {
        Ok(cluster.sql("SHOW work_mem")? == "7MB")
    })?;
    Ok(())
}

#[test]
fn what_alter_system_sets_lasts_whatever_the_clock_says() -> Result<()> {
    let cluster = Cluster::up_without_reader("alter-system", &[])?;
    let file = cluster.directory().join("postgresql.auto.conf");
    cluster.sql("ALTER SYSTEM SET work_mem = '5MB'")?;
    ensure!(
        std::fs::read_to_string(&file)?.contains("5MB"),
        "the cluster's file has it at once"
    );
    // As if it had been written by a clock that was ahead.
    let ahead = SystemTime::now() + Duration::from_secs(86_400);
    std::fs::File::options().append(true).open(&file)?.set_modified(ahead)?;
    cluster.sql("ALTER SYSTEM SET work_mem = '6MB'")?;
    cluster.sql("ALTER SYSTEM SET maintenance_work_mem = '7MB'")?;
    cluster.kill_everything()?;
    let mut cluster = cluster;
    cluster.start()?;
    ensure!(cluster.sql("SHOW work_mem")? == "6MB");
    ensure!(cluster.sql("SHOW maintenance_work_mem")? == "7MB");
    // A person with an editor and `ALTER SYSTEM` change the same file.
    write(&cluster, "postgresql.auto.conf", b"work_mem = '8MB'\n")?;
    cluster.sql("ALTER SYSTEM SET max_connections = 60")?;
    next_writer(&cluster)?;
    ensure!(cluster.sql("SHOW work_mem")? == "8MB", "the edited value");
    ensure!(cluster.sql("SHOW max_connections")? == "60");
    cluster.sql("ALTER SYSTEM RESET ALL")?;
    next_writer(&cluster)?;
    ensure!(cluster.sql("SHOW max_connections")? == "100");
    Ok(())
}

#[test]
fn what_keeps_postgresql_from_starting_is_named_and_what_worked_is_put_back() -> Result<()> {
    let cluster = Cluster::up_without_reader("failure", &[])?;
    let own = write(&cluster, "postgresql.conf", b"work_mem = 5MB\n")?;
    next_writer(&cluster)?;
    cluster.wait_for("the settings to be remembered", SOON, |cluster| {
        Ok(cluster
            .borealis(&["settings"])?
            .contains("unchanged since its last successful start"))
    })?;
    for (text, said) in [
        (
            "work_mem = 5MB\nmax_connections = plenty",
            "line 2: invalid value for parameter \"max_connections\"",
        ),
        (
            "\n\nwork_memm = 5MB",
            "line 3: unrecognized configuration parameter \"work_memm\"",
        ),
        ("work_mem 5MB 6MB", "line 1: syntax error"),
        (
            "shared_preload_libraries = nowhere",
            "line 1: could not access file \"nowhere\"",
        ),
        (
            "max_connections = 2",
            "line 1: superuser_reserved_connections (3) must be less than max_connections (2)",
        ),
    ] {
        let epoch = cluster.epoch()?;
        write(&cluster, "postgresql.conf", text.as_bytes())?;
        let asked = cluster.borealis_output(&["settings"])?;
        let told = String::from_utf8_lossy(&asked.stdout).into_owned();
        ensure!(!asked.status.success() && told.contains(said), "{text}: {told}");
        cluster.borealis(&["kill", "writer"])?;
        cluster.wait_for("the reason", SOON, |cluster| Ok(failure(cluster)?.contains(said)))?;
        let told = failure(&cluster)?;
        ensure!(told.contains("\nhint:  "), "{told}");
        ensure!(told.starts_with(&format!("{}, line ", own.display())), "{told}");
        let restored = cluster.borealis(&["settings", "restore"])?;
        ensure!(restored.contains("postgresql.conf.replaced-"), "{restored}");
        cluster.wait_for("the writer", SOON, |cluster| {
            Ok(cluster.writer()?["state"] == "available")
        })?;
        ensure!(cluster.sql("SHOW work_mem")? == "5MB", "what worked is put back");
        ensure!(failure(&cluster)?.is_empty(), "nothing is wrong any more");
        ensure!(cluster.epoch()? == epoch + 1, "{text}: attempts in vain took epochs");
    }
    let aside = std::fs::read_to_string(cluster.directory().join("postgresql.conf.replaced-1"))?;
    ensure!(aside.contains("plenty"), "{aside}");
    Ok(())
}

/// A file that PostgreSQL reads only when it starts.
#[test]
fn a_wrong_line_of_pg_hba_conf_is_named() -> Result<()> {
    let cluster = Cluster::up_without_reader("wrong-hba", &[])?;
    let own = cluster.directory().join("pg_hba.conf");
    let mut text = std::fs::read_to_string(&own)?;
    let line = text.lines().count() + 1;
    text.push_str("host all all everywhere trusted\n");
    std::fs::write(&own, text)?;
    cluster.borealis(&["kill", "writer"])?;
    cluster.wait_for("the reason", SOON, |cluster| {
        Ok(failure(cluster)?.contains(&format!("line {line} of configuration file \"{}\"", own.display())))
    })?;
    cluster.borealis(&["settings", "restore"])?;
    cluster.wait_for("the writer", SOON, |cluster| {
        Ok(cluster.writer()?["state"] == "available")
    })?;
    Ok(())
}

/// What the writer says that keeps it from starting, from where `up` and `status` have it.
fn failure(cluster: &Cluster) -> Result<String> {
    use std::io::Read;
    let name = cluster.writer()?["name"].as_str().context("a name")?.to_owned();
    let socket = cluster.directory().join("run").join(format!("{name}.status"));
    let mut text = String::new();
    std::os::unix::net::UnixStream::connect(socket)?.read_to_string(&mut text)?;
    let status: serde_json::Value = serde_json::from_str(&text)?;
    Ok(status["failure"].as_str().unwrap_or_default().to_owned())
}

#[test]
fn a_wrong_value_in_the_environment_is_named_at_once_and_put_right_by_the_next_up() -> Result<()> {
    harness::expect_restart(harness::INSTANCES);
    let mut cluster = Cluster::prepare("wrong-environment", &["max_connections=plenty"])?;
    let port = cluster.port().to_string();
    let up = ["up", "--port", &port];
    let refused = cluster.borealis_output(&up)?;
    let said = String::from_utf8_lossy(&refused.stderr).into_owned();
    let place = "config/postgresql-environment.conf, line 2: invalid value for parameter \"max_connections\"";
    ensure!(!refused.status.success() && said.contains(place), "{said}");
    let mut again = cluster.borealis_command(&up);
    let output = again.env("BOREALIS_PG_MAX_CONNECTIONS", "40").output()?;
    ensure!(output.status.success(), "{output:?}");
    cluster.connect()?;
    ensure!(cluster.sql("SHOW max_connections")? == "40");
    Ok(())
}
