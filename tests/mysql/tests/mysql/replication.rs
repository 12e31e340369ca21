//! A move from a stock server into a cluster, and replication back to it.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use harness::{Cluster, SOON};
use mariadb_tests::Address;

use crate::{checked, replace_writer, server, sql, stock, up};

const GTIDS: [(&str, &str); 3] = [
    ("log_bin", "ON"),
    ("gtid_mode", "ON"),
    ("enforce_gtid_consistency", "ON"),
];
const SHOP: &str = "CREATE DATABASE shop; USE shop;
    CREATE TABLE item (id INT PRIMARY KEY AUTO_INCREMENT, facts JSON, name VARCHAR(50) AS (facts->>'$.name') STORED, KEY (name));
    CREATE TABLE sale (id INT PRIMARY KEY AUTO_INCREMENT, item INT, price DECIMAL(9, 2), FOREIGN KEY (item) REFERENCES item (id));
    CREATE TRIGGER tax BEFORE INSERT ON sale FOR EACH ROW SET NEW.price = NEW.price * 1.19;
    CREATE FUNCTION revenue() RETURNS DECIMAL(12, 2) READS SQL DATA RETURN (SELECT SUM(price) FROM sale);
    INSERT item (facts) VALUES ('{\"name\": \"Tee 🍵\"}'); INSERT sale (item, price) VALUES (1, 100)";
const SALE: &str = "INSERT shop.sale (item, price) VALUES (1, 1)";

fn follow(replica: &str, port: u16, (user, password): (&str, &str)) -> Result<()> {
    let statements = format!(
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = '{user}', SOURCE_PASSWORD = '{password}',
         SOURCE_SSL = 1, SOURCE_AUTO_POSITION = 1, SOURCE_CONNECT_RETRY = 1, SOURCE_RETRY_COUNT = 1000; START REPLICA"
    );
    sql(replica, &statements).map(drop)
}

/// Sells on `source` while the cluster's server and its instance process are killed, and waits until `replica` has the same rows.
fn replicate_through_kills(cluster: &Cluster, source: &str, replica: &str) -> Result<()> {
    let has_ended = AtomicBool::new(false);
    let (sold, killed) = std::thread::scope(|scope| {
        let selling = scope.spawn(|| {
            let mut ids = Vec::new();
            while !has_ended.load(Ordering::Relaxed) {
                // The kills explain all errors. The last sale below must succeed.
                let sold = sql(source, &format!("{SALE}; SELECT LAST_INSERT_ID(); DO SLEEP(0.01)"));
                ids.extend(sold);
            }
            ids
        });
        let killed = ["writer", "instance-1"].into_iter().try_for_each(|name| {
            let count = |url| sql(url, "SELECT COUNT(*) FROM shop.sale");
            let before = count(replica)?;
            cluster.wait_for("a replicated sale", SOON, |_| Ok(count(replica)? != before))?;
            replace_writer(cluster, &["kill", name])
        });
        has_ended.store(true, Ordering::Relaxed);
        (selling.join().expect("the client does not panic"), killed)
    });
    killed?;
    let executed = sql(source, &format!("{SALE}; SELECT @@GLOBAL.gtid_executed"))?;
    let waited = sql(replica, &format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{executed}', 60)"))?;
    ensure!(waited == "0", "{}", sql(replica, "SHOW REPLICA STATUS")?);
    assert_eq!(checked(replica, "shop")?, checked(source, "shop")?);
    let stored = format!("SELECT COUNT(*) FROM shop.sale WHERE id IN ({})", sold.join(", "));
    assert_eq!(sql(replica, &stored)?, sold.len().to_string());
    Ok(())
}

fn durable_lsn(cluster: &Cluster) -> Result<String> {
    let status = cluster.status()?;
    Ok(status["volume"]["durable_lsn"].as_str().context("an LSN")?.to_owned())
}

#[test]
#[ignore = "repeats a scenario of MariaDB"]
fn a_cluster_takes_over_from_a_stock_server_which_follows_it_until_a_backtrack() -> Result<()> {
    let (Some(server), Some(cluster)) = (server(), up("y-replication", &GTIDS)?) else {
        return Ok(());
    };
    let (programs, url) = (Path::new(&server).with_file_name(""), cluster.url());
    let (_stock, outside) = &stock(&server, "--server-id=7 --gtid-mode=ON --enforce-gtid-consistency=ON")?;
    let port = Address::of(outside)?.port;
    sql(outside, SHOP)?;

    let dump = cluster.directory().with_file_name("shop.sql");
    let mut dumper = Command::new(programs.join("mysqldump"));
    dumper.args([
        "--no-defaults",
        "-h127.0.0.1",
        &format!("-P{port}"),
        "-uadmin",
        "-pstock",
    ]);
    let dumped = dumper
        .args(["--single-transaction", "--routines", "--databases", "shop"])
        .output()?;
    ensure!(dumped.status.success(), "{}", String::from_utf8_lossy(&dumped.stderr));
    std::fs::write(&dump, dumped.stdout)?;
    let loaded = cluster.borealis_command(&["sql"]).stdin(File::open(dump)?).output()?;
    ensure!(loaded.status.success(), "{}", String::from_utf8_lossy(&loaded.stderr));
    assert_eq!(
        sql(url, "SELECT name, shop.revenue() FROM shop.item")?,
        "Tee 🍵\t119.00"
    );
    follow(url, port, ("admin", "stock"))?;
    let early = durable_lsn(&cluster)?;
    replicate_through_kills(&cluster, outside, url)?;

    let running = "SELECT service_state FROM performance_schema.replication_connection_status";
    let said = cluster.borealis(&["backtrack", "--to", &early])?;
    ensure!(said.contains("replication into this cluster is stopped"), "{said}");
    replace_writer(&cluster, &["kill", "writer"])?;
    assert_eq!(sql(url, running)?, "OFF");
    sql(url, "START REPLICA")?;
    cluster.wait_for("the undone sales", SOON, |_| {
        Ok(checked(url, "shop")? == checked(outside, "shop")?)
    })?;

    // The cutover. The stock server lacks only the GTID that marks the backtrack.
    let identity = sql(url, "STOP REPLICA; RESET REPLICA ALL; SELECT @@server_uuid")?;
    sql(outside, &format!("SET GLOBAL gtid_purged = '+{identity}:1'"))?;
    follow(outside, cluster.port(), ("admin", cluster.password()))?;
    let (before, lsn) = (checked(url, "shop")?, durable_lsn(&cluster)?);
    replicate_through_kills(&cluster, url, outside)?;

    let last_file = sql(url, "SHOW BINARY LOG STATUS")?;
    let said = cluster.borealis(&["backtrack", "--to", &lsn])?;
    ensure!(said.contains("the binlog was reset"), "{said}");
    assert_eq!(checked(url, "shop")?, before);
    assert_ne!(sql(url, "SELECT @@server_uuid")?, identity);
    let first_file = sql(url, "SHOW BINARY LOGS")?;
    ensure!(
        last_file.split('\t').next() < first_file.split('\t').next(),
        "{last_file} and {first_file}"
    );
    sql(url, SALE)?;
    let error = "SELECT last_error_message FROM performance_schema.replication_connection_status";
    cluster.wait_for("the replica to stop", SOON, |_| {
        Ok(sql(outside, error)?.contains("1236"))
    })?;
    Ok(())
}
