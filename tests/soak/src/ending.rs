//! The checks after the load: the subscriber, the readers, and a restore from the bucket alone.

use anyhow::{Context, Result};
use harness::hosts::Host;

use crate::bucket;
use crate::command::{self, borealis};
use crate::database::{Checksums, Database};
use crate::journal::Journal;
use crate::site::Site;
use crate::subscriber::Subscriber;
use crate::workloads::check_invariants;

/// Compares every copy of the data with the writer's, and destroys the hosts. The workloads must have stopped.
pub fn compare_and_restore(site: &Site, subscriber: Subscriber, journal: &Journal) -> Result<()> {
    subscriber.compare()?;
    drop(subscriber);
    journal.event("the subscriber equals the publisher")?;

    let checksums = site.writer.checksums()?;
    site.network.wait_for("a reader that equals the writer", || {
        site.reader
            .checksums()?
            .require_equal("the reader", &checksums)
            .map(|()| true)
    })?;
    journal.event("the reader endpoint equals the writer")?;

    borealis(&site.spared, "backup now")?;
    borealis(&site.spared, "backup verify")?;
    site.network.hosts().iter().try_for_each(Host::destroy)?;
    journal.event("the backup is verified, and all hosts are destroyed")?;

    restore(site, &checksums).context("restore from the bucket")?;
    let tables_count = checksums.0.len();
    journal.event(format_args!(
        "a new host has restored all {tables_count} tables with equal checksums, and pg_amcheck passes"
    ))
}

/// The new host gets only the bucket's address and credentials, and the last master key.
fn restore(site: &Site, expected: &Checksums) -> Result<()> {
    let host = site.network.add_host("a")?;
    site.master_key.install(&host)?;
    let (address, options) = (host.address(), site.bucket.options());
    let client = site.network.scenario_address();
    borealis(
        &host,
        &format!(
            "up --restore {} --listen {address} --allow {client}/32 {options}",
            bucket::URL
        ),
    )?;
    let restored = Database::at(&site.network, &host, "cluster")?;
    restored.checksums()?.require_equal("the restored cluster", expected)?;
    check_invariants(&restored)?;
    let mut amcheck = command::postgresql("pg_amcheck");
    command::run(
        "pg_amcheck",
        amcheck.args(["--install-missing", "--heapallindexed", &restored.url]),
    )?;
    borealis(&host, "down").map(drop)
}
