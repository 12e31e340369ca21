//! What an operator does under load: schema migrations, clones and key rotations.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use harness::hosts::{Host, Ledger};

use crate::command::borealis;
use crate::database::{Checksums, Database};
use crate::journal::Journal;
use crate::site::{CLONE, MasterKey, Site};
use crate::subscriber::Subscriber;
use crate::workloads::{check_invariants, forum};

/// The state that lasts from one event to a later one.
pub struct Maintenance {
    journal: Journal,
    is_migrated: bool,
    /// The clone, and its contents since its last change.
    clone: Option<(Database, Checksums)>,
    /// The data key that the last rotation replaces.
    replaced_data_key: Option<String>,
}

impl Maintenance {
    pub fn new(journal: &Journal) -> Maintenance {
        Maintenance {
            journal: journal.clone(),
            is_migrated: false,
            clone: None,
            replaced_data_key: None,
        }
    }

    /// Logical replication carries no DDL. The subscriber therefore gets a column first, and loses it last.
    pub fn apply_or_revert_migrations(&mut self, site: &Site, subscriber: &Subscriber) -> Result<()> {
        if self.is_migrated {
            self.journal.event("revert the forum's migrations")?;
            forum::migrate(&site.writer, forum::FIRST_MIGRATION)?;
            subscriber.catch_up()?;
            forum::migrate(&subscriber.database, forum::FIRST_MIGRATION)?;
        } else {
            self.journal.event("apply the forum's migrations")?;
            forum::migrate(&subscriber.database, forum::LAST_MIGRATION)?;
            forum::migrate(&site.writer, forum::LAST_MIGRATION)?;
        }
        self.is_migrated = !self.is_migrated;
        Ok(())
    }

    pub fn create_or_remove_clone(&mut self, site: &Site, host: &Host, ledger: &Ledger) -> Result<()> {
        if self.clone.is_some() {
            return self.remove_clone(site, host);
        }
        self.journal
            .event(format_args!("create a clone, on {}", host.name()?))?;
        let acknowledged = ledger.acknowledged();
        borealis(host, &format!("clone {CLONE}"))?;
        let clone = Database::at(&site.network, host, &format!("--cluster {CLONE}"))?;
        let rows = clone.sql("SELECT id FROM ledger.entry")?;
        let present: BTreeSet<u64> = rows.lines().map(str::parse).collect::<Result<_, _>>()?;
        let missing = Vec::from_iter(acknowledged.difference(&present).take(10));
        ensure!(missing.is_empty(), "the clone lacks acknowledged rows: {missing:?}");
        check_invariants(&clone).context("the clone")?;
        // If this change reached the source, it would break an invariant there.
        clone.sql("UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid <= 5000")?;
        let checksums = clone.checksums()?;
        self.clone = Some((clone, checksums));
        Ok(())
    }

    /// Requires that nothing has changed the clone since its creation, and removes it, if it exists.
    pub fn remove_clone(&mut self, site: &Site, host: &Host) -> Result<()> {
        let Some((clone, checksums)) = self.clone.take() else {
            return Ok(());
        };
        self.journal
            .event(format_args!("compare and remove the clone, on {}", host.name()?))?;
        site.network
            .wait_for("the clone's writer", || clone.sql("SELECT 1").map(|_| true))?;
        clone.checksums()?.require_equal("the clone", &checksums)?;
        borealis(host, &format!("cluster stop {CLONE}"))?;
        // The removal deletes the clone's logs on every host, which the end of the run checks for crashes.
        for member in site.network.hosts() {
            let kept = member.disk().join(format!("clone-{}", self.journal.now().as_secs()));
            crash_check::copy_logs(&member.directory().join("clusters"), &kept).context("keep the clone's logs")?;
        }
        borealis(host, &format!("cluster remove {CLONE} --yes")).map(drop)
    }

    /// Starts a rotation, which continues during the next events.
    pub fn rotate_data_key(&mut self, site: &Site, host: &Host) -> Result<()> {
        self.replaced_data_key = Some(self.finish_rotation(site)?);
        self.journal
            .event(format_args!("rotate the data key, on {}", host.name()?))?;
        borealis(host, "encryption rotate --no-wait").map(drop)
    }

    /// The same with a new master key.
    pub fn rotate_master_key(&mut self, site: &mut Site, host: &Host) -> Result<()> {
        self.replaced_data_key = Some(self.finish_rotation(site)?);
        self.journal
            .event(format_args!("rotate the master key, on {}", host.name()?))?;
        site.master_key = MasterKey::generate(&site.network.hosts())?;
        borealis(
            host,
            &format!("encryption rotate --no-wait --key {}", site.master_key.name()),
        )
        .map(drop)
    }

    /// Waits for the last rotation, and returns the ID of the present data key.
    pub fn finish_rotation(&mut self, site: &Site) -> Result<String> {
        let data_key = site.wait_until_encrypted()?;
        ensure!(
            self.replaced_data_key.take().as_ref() != Some(&data_key),
            "the rotation has kept the data key {data_key}"
        );
        Ok(data_key)
    }
}
