//! The cluster of a history: small buffers, a cache of any size, and writers that do not live long.

use std::path::PathBuf;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chaos::random::Random;
use harness::{Cluster, programs_with_early_tables};

use crate::history::{Blow, Deed, Step};

/// From the least to plenty.
const CACHE_SIZES: &[&str] = &["128kB", "256kB", "1MB", "4MB", "16MB", "64MB", "256MB"];
/// What both servers need.
pub const SETTINGS: &[&str] = &["allow_in_place_tablespaces=on", "max_prepared_transactions=5"];

/// A cluster with settings of this seed. Early steps, if there are any, are done before it is a cluster, and object ids begin anew
/// soon after.
pub fn up(random: &mut Random, early: &[Step]) -> Result<(Cluster, String)> {
    let mut settings = vec!["shared_buffers=1MB".to_owned()];
    settings.extend(SETTINGS.iter().map(|setting| (*setting).to_owned()));
    let mut choose = |name: &str, values: &[&str]| {
        let value = random.pick(values).copied().unwrap_or_default();
        settings.push(format!("{name}={value}"));
    };
    choose("borealis.cache_size", CACHE_SIZES);
    choose("borealis.cache_disk_size", &["0", "0", "4MB", "64MB"]);
    choose("borealis.overlay_size", &["256kB", "2MB", "64MB"]);
    choose("borealis.readahead_blocks", &["1", "32", "256"]);
    choose("borealis.relation_sizes", &["1024", "262144"]);
    choose("borealis.compare", &["off", "off", "off", "on"]);
    choose("autovacuum", &["off", "on"]);
    choose("autovacuum_naptime", &["1s"]);
    choose("autovacuum_vacuum_threshold", &["20"]);
    let words: Vec<&str> = settings.iter().map(String::as_str).collect();
    let mut cluster = Cluster::prepare("sql", &words)?.without_reader();
    let mut environment = Vec::new();
    if !early.is_empty() {
        let folder = cluster.directory().parent().context("a directory of the test")?;
        let left = random.below(1500) as u32;
        settings.push(format!("{left} object ids"));
        let statements = early.iter().filter_map(|step| match &step.deed {
            Deed::Alone { statement, .. } => Some((step.database.as_str(), statement.as_str())),
            _ => None,
        });
        let statements: Vec<_> = statements.collect();
        let programs = programs_with_early_tables(folder, &statements, u32::MAX - left)?;
        environment.push(("BOREALIS_POSTGRESQL_BIN", programs));
    }
    start(&cluster, environment)?;
    cluster.connect()?;
    // A promoted reader has no files to compare pages with.
    if !settings.contains(&"borealis.compare=on".to_owned()) && random.percent(70) {
        settings.push("a reader".to_owned());
        cluster.borealis(&["reader", "add"])?;
    }
    Ok((cluster, settings.join(", ")))
}

/// `borealis up` with further variables.
fn start(cluster: &Cluster, environment: Vec<(&str, PathBuf)>) -> Result<()> {
    let port = cluster.port().to_string();
    let mut up = cluster.borealis_command(&["up", "--port", &port]);
    let output = up.envs(environment).output().context("run borealis up")?;
    ensure!(
        output.status.success(),
        "borealis up: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// Strikes the cluster, and returns once it has another writer.
pub fn strike(cluster: &Cluster, blow: Blow, after: Duration, random: &mut Random) -> Result<()> {
    sleep(after);
    match blow {
        Blow::Writer => cluster.kill_writer(),
        Blow::Failover => cluster.replace_writer(&["failover"]),
        Blow::Instance => {
            let writer = cluster.writer()?;
            let name = writer["name"].as_str().context("the writer's name")?;
            cluster.replace_writer(&["kill", name])
        }
        Blow::Restart => cluster.borealis(&["down"]).and_then(|_| up_again(cluster, random)),
        Blow::Everything => cluster.kill_everything().and_then(|()| up_again(cluster, random)),
    }
}

/// The same cluster, with another size of the cache.
fn up_again(cluster: &Cluster, random: &mut Random) -> Result<()> {
    let size = random.pick(CACHE_SIZES).copied().unwrap_or_default();
    start(cluster, vec![("BOREALIS_PG_BOREALIS_CACHE_SIZE", PathBuf::from(size))])
}
