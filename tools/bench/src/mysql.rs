//! How soon MySQL commits again after a crash, and how fast its redo is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Result};
use engine::Engine;
use innodb_log::page::PAGE_BYTES;
use innodb_volume::{FileId, Redo, VolumeRecord};
use mariadb_tests::Address;
use mariadb_tests::sysbench::Sysbench;
use mysql_log::{Body, Change, FileChange, Tail};
use units::Lsn;

use crate::machine::Machine;
use crate::mariadb::starts::{for_each_table, starts};
use crate::tables::table;

/// The path of `mysqld`.
pub fn server() -> Result<String> {
    test_support::mysql_server().context("`cargo xtask bench` installs MySQL")
}

/// Measures, and publishes the report.
pub fn run(rounds: usize) -> Result<()> {
    let (machine, mut text) = (Machine::observe()?, String::new());
    let millions = records_a_second()? / 1e6;
    let head = ["From `kill -9` of `mysqld` to the next commit", "Seconds"].map(str::to_owned);
    table(&mut text, &head, &restarts(rounds)?)?;
    text += &format!("\nOne core redoes {millions:.1} million records a second.\n");
    machine.publish("MySQL's restarts and redo", &text)
}

fn restarts(rounds: usize) -> Result<Vec<Vec<String>>> {
    let cluster = mysql_tests::up("bench-starts", &server()?, &[])?;
    let address = Address::of(cluster.url())?;
    let measure = |name: &str| {
        starts(&cluster, rounds, "DO 0", "INSERT d0.probe VALUES (1)").map(|seconds| vec![name.to_owned(), seconds])
    };
    address.sql("CREATE DATABASE d0; CREATE TABLE d0.probe (n INT)")?;
    let with_one = measure("One table")?;
    address.sql(&String::from_iter(
        (1..100).map(|database| format!("CREATE DATABASE d{database};")),
    ))?;
    for_each_table(&address, |table| {
        format!("CREATE TABLE d{}.t{table} (n INT PRIMARY KEY);", table % 100)
    })?;
    Ok(vec![with_one, measure("10,000 tables in 100 databases")?])
}

/// Of the copies of sysbench's tables, in the order of the log. The indexes of the originals were built without redo.
fn records_a_second() -> Result<f64> {
    let (stock, url) = mysql_tests::stock(&server()?, "--innodb-redo-log-capacity=4G --skip-log-bin")?;
    let address = Address::of(&url)?;
    let sysbench = Sysbench::load(&address, 25_000)?;
    let lsn = "SELECT variable_value FROM performance_schema.global_status WHERE variable_name = 'Innodb_redo_log_current_lsn'";
    let mut tail = Tail::at(address.sql(lsn)?.parse()?);
    for table in address.sql("SHOW TABLES FROM sbtest")?.lines() {
        address.sql(&format!(
            "USE sbtest; CREATE TABLE copy LIKE {table}; INSERT copy TABLE {table}; DROP TABLE {table}; RENAME TABLE copy TO {table}"
        ))?;
    }
    sysbench.run("oltp_write_only", 8, 5)?;
    mysql_tests::files::read_log(&stock.data_directory(), &mut tail)?;
    drop(stock);
    let (mut made, mut places, mut records) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
    while let Some(next) = tail.pop()? {
        for record in next.records {
            let record = record?;
            match record.body {
                Body::File(space, FileChange::Create { .. }) => drop(made.insert(space)),
                Body::Page(id, change) if made.contains(&id.space) => {
                    let (initialises, count, mut bytes) = (change == Change::Initialise, places.len(), Vec::new());
                    VolumeRecord::Redo(Redo {
                        lsn: next.end,
                        id,
                        initialises,
                        records: record.bytes,
                    })
                    .encode(&mut bytes);
                    records.push((FileId::page_of(id), *places.entry(id).or_insert(count), bytes));
                }
                _ => {}
            }
        }
    }
    let (mut pages, began) = (vec![[1; PAGE_BYTES]; places.len()], Instant::now());
    for (key, place, record) in &records {
        mysql_redo::MySql.apply(record, Lsn::ZERO, *key, &mut pages[*place])?;
    }
    Ok(records.len() as f64 / began.elapsed().as_secs_f64())
}
