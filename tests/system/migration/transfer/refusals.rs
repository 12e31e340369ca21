//! Sources that cannot be imported.

use std::fs;
use std::os::unix::fs::FileExt;

use anyhow::{Result, ensure};
use harness::Cluster;
use stock_postgresql::{Scratch, Server, major};

use super::fixture::refused;
use crate::sessions::detached::url_of;

#[test]
fn a_login_that_the_source_refuses_is_refused_after_the_import() -> Result<()> {
    let (scratch, mut cluster) = (Scratch::new("rules"), Cluster::prepare("rules", &[])?.without_reader());
    let server = Server::initdb(scratch.path("data"), &[], "");
    server.start();
    server.query("CREATE ROLE tenant LOGIN PASSWORD 'secret'");
    server.query("CREATE DATABASE tenant");
    server.stop();
    let (rules, data) = (server.data().join("pg_hba.conf"), server.data().to_string_lossy());
    fs::write(&rules, "host @databases all 127.0.0.1/32 scram-sha-256\n")?;
    refused(
        &cluster,
        &["up", "--port", &cluster.port().to_string(), "--import", &data],
        "--import-hba",
    )?;
    fs::write(&rules, "host sameuser all 127.0.0.1/32 scram-sha-256\n")?;
    cluster.start_with(&["--import", &data])?;
    let login = |database| cluster.sql_at(&url_of(&cluster, "tenant", database), "SELECT 1");
    assert_eq!(login("tenant")?, "1");
    ensure!(format!("{:?}", login("postgres")).contains("pg_hba.conf"));
    Ok(())
}

#[test]
fn an_unfit_source_is_refused_with_the_reason() -> Result<()> {
    let (scratch, cluster) = (Scratch::new("unfit"), Cluster::prepare("unfit", &[])?);
    let server = Server::initdb(scratch.path("data"), &["--data-checksums", "--wal-segsize=1"], "");
    let (data, port) = (server.data(), cluster.port().to_string());
    let refuse = |reason: &str| {
        refused(
            &cluster,
            &["up", "--port", &port, "--import", &data.to_string_lossy()],
            reason,
        )?;
        ensure!(!cluster.directory().join("cluster.json").exists() && cluster.processes().is_empty());
        Ok(())
    };
    let refuse_changed = |name: &str, change: &dyn Fn(&mut Vec<u8>), reason| {
        let original = fs::read(data.join(name))?;
        let mut changed = original.clone();
        change(&mut changed);
        fs::write(data.join(name), changed)?;
        refuse(reason)?;
        anyhow::Ok(fs::write(data.join(name), original)?)
    };
    server.start();
    let table = server.query("CREATE TABLE t AS SELECT 1; SELECT pg_relation_filepath('t')");
    refuse("a server is running")?;
    server.kill();
    refuse("not shut down cleanly")?;
    server.start();
    server.stop();
    refuse_changed("PG_VERSION", &|text| *text = b"14\n".into(), "PostgreSQL 14")?;
    refuse_changed("global/pg_control", &|file| file[40] ^= 1, "pg_control is damaged")?;
    refuse_changed("global/pg_control", &double_page_size, "unsupported build")?;
    refuse_changed(&table, &|file| file.truncate(100), "not whole pages")?;
    fs::File::options()
        .write(true)
        .open(data.join(&table))?
        .write_all_at(b"x", 4000)?;
    refuse(&format!("block 0 of {table} is damaged: its checksum"))?;

    server.start();
    server.query(
        "CREATE EXTENSION tsm_system_rows; UPDATE pg_extension SET extname = 'absent' WHERE extname = 'tsm_system_rows';
         UPDATE pg_proc SET probin = '$libdir/gone' WHERE proname = 'system_rows';
         UPDATE pg_database SET datcollversion = '1.0' WHERE datname = 'template1'",
    );
    server.stop();
    refuse(
        "extensions are not installed on this host: absent 1.0 in postgres\n\
        these libraries are not installed on this host: $libdir/gone\n\
        these collations have another version on this host, so indexes could give wrong results: the default in template1 (1.0,",
    )?;
    fs::remove_file(data.join(&table))?;
    refuse("postgres.public.t")?;
    server.start();
    server.query("UPDATE pg_database SET datcollate = 'xx_XX.UTF-8' WHERE datname = 'template1'");
    server.stop();
    refuse("xx_XX.UTF-8")
}

fn double_page_size(control: &mut Vec<u8>) {
    let (length, checksum_at) = (control.len(), if major().number() < 18 { 288 } else { 292 });
    control[217] *= 2;
    control.truncate(checksum_at);
    control.extend(crc32c::crc32c(control).to_le_bytes());
    control.resize(length, 0);
}
