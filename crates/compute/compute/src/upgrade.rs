//! An upgrade to another major version: the cluster leaves its volume for a fork that has the new version's system catalogs
//! (`docs/internals/decisions/0029-an-upgrade-is-a-fork.md`).
//!
//! Invariants:
//! - The old volume is only read, and the fork is complete and durable before one compare-and-swap makes it the cluster's.
//! - A request gets one attempt. The writer that finds an interrupted one refuses the request, and continues with the old version.
//! - The fork's GC horizon begins at the new version's log, so nothing reads the old log or a half-converted state from it.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use engine::Touch;
use metadata_store::message::{Abandonment, Backtrack};
use units::{EngineId, Epoch, GroupId, Lsn};
use volume::fork::Fork;
use volume::{FlushParts, GroupMembers, RecoveredVolume, Shipper, VolumeDescriptor};
use wire_format::Item;

use crate::catalog::Catalog;
use crate::config::UPGRADE_TIME_MAX;
use crate::copies::Copies;
use crate::database::{Conversion, Converted, Database};
use crate::ended::{Ended, broken};
use crate::epoch::{self, patiently};
use crate::fork::{Forking, ForkingError, identities};
use crate::gc_horizon::LOG_START;
use crate::loading;
use crate::process::Process;
use crate::route::{Shares, route};
use crate::shipping::{Shipping, TICK};
use crate::system::now_us;
use crate::volume_reader::VolumeReader;

/// How long the segments beyond the write quorum may take to hear of the fork's end and its GC horizon.
const ANNOUNCEMENT_LIMIT: Duration = Duration::from_secs(1);

impl<D: Database> Process<'_, D> {
    /// Carries out the request, or refuses it. After an upgrade the result is [`Ended::OtherEngine`].
    pub(crate) async fn settle_upgrade(&self, request: &Backtrack, major: u32) -> Result<(), Ended> {
        // The holding renews the read lease, so that the writer does not seem silent.
        let (opened, _, _holding) = self.open().await?;
        let epoch = epoch::take(self.instance, &self.control, &self.status).await?.epoch;
        self.status.borrow_mut().activity = format!("upgrading to {} {major}", D::NAME);
        let preparing = self.prepare_upgrade(request, major, &opened, Epoch::from_raw(epoch));
        let too_long = || Ended::Refused(format!("it took more than {} s", UPGRADE_TIME_MAX.as_secs()));
        let fork = match tokio::time::timeout(UPGRADE_TIME_MAX, preparing)
            .await
            .unwrap_or_else(|_| Err(too_long()))
        {
            Ok(fork) => fork,
            Err(why) => {
                tracing::error!(%why, "volume.upgrade: the upgrade is refused, and the cluster keeps its version");
                return patiently(&self.status, async || {
                    self.control.abandon_fork(epoch, why.to_string()).await
                })
                .await;
            }
        };
        let leaving = Abandonment {
            at_us: now_us().unsigned_abs(),
            end: opened.branch.raw(),
            to: opened.branch.raw(),
            is_superseded: false,
            upgrade_epoch: Some(epoch),
        };
        self.mesh.crash_point("upgrade-loaded");
        let adopted = self.control.adopt_fork(epoch, fork.to_text(), Some(leaving)).await;
        adopted.map_err(|error| broken("commit the upgrade", &error))?;
        self.mesh.crash_point("upgrade-committed");
        tracing::warn!(left = %opened.descriptor.volume, volume = %fork.volume, engine = %fork.engine, "volume.upgrade");
        Err(Ended::OtherEngine)
    }

    /// Returns the finished fork.
    async fn prepare_upgrade(
        &self,
        request: &Backtrack,
        major: u32,
        opened: &RecoveredVolume,
        epoch: Epoch,
    ) -> Result<VolumeDescriptor, Ended> {
        let (old, refused) = (&opened.descriptor, |why: &str| Ended::Refused(why.to_owned()));
        patiently(&self.status, async || self.mesh.refresh().await).await?;
        if self.mesh.is_member() {
            return Err(refused("the cluster is part of a global database"));
        }
        if patiently(&self.status, async || self.control.unfinished_fork().await)
            .await?
            .is_some()
        {
            return Err(refused("the writer was interrupted\nhint:  run the upgrade again"));
        }
        let engine =
            EngineId::new(old.engine.name(), major, old.engine.page_bytes() as u32).expect("only the version differs");
        let fork = self
            .fork_as(engine, opened, epoch)
            .await
            .map_err(|error| broken("fork the volume", &error))?;
        // A later withdrawal discards the fork, and so prevents the commit.
        let pending = patiently(&self.status, async || self.control.read().await)
            .await?
            .backtrack;
        if pending.as_ref() != Some(request) || request.volume != old.volume.to_string() {
            return Err(refused("the request was withdrawn, or the cluster was backtracked"));
        }
        self.mesh.crash_point("upgrade-forked");
        let reader = VolumeReader::open(old, opened.branch, &self.instance.caller).await;
        let reader = reader.map_err(|error| broken("read the volume", &error))?;
        let conversion = Conversion {
            major,
            reader: &reader,
            volume: old.volume,
            fork: (fork.volume, epoch),
        };
        let converted = self
            .database
            .convert(conversion)
            .await
            .map_err(|error| refused(&error.to_string()))?;
        self.mesh.crash_point("upgrade-converted");
        self.load_fork(&fork, reader.catalog, converted).await?;
        Ok(fork)
    }

    /// Forks the volume at its end, and records that the attempt has begun.
    async fn fork_as(
        &self,
        engine: EngineId,
        opened: &RecoveredVolume,
        epoch: Epoch,
    ) -> Result<VolumeDescriptor, ForkingError> {
        let ((volume, mut identities), old) = (identities()?, &opened.descriptor);
        let (like, cut) = (
            VolumeDescriptor { engine, ..old.clone() },
            opened.path.position_of(opened.branch),
        );
        let mut fork = Fork::of(old, &like, cut, (volume, epoch), &mut identities)?;
        let mut forking = Forking::new(&self.control, &self.instance.caller, epoch);
        forking.inherit(&mut fork).await?;
        self.control
            .set_fork_progress(epoch.raw(), "upgrading".to_owned())
            .await?;
        forking.begin(fork).await
    }

    /// Writes the conversion as the log of the fork's first epoch.
    async fn load_fork(
        &self,
        fork: &VolumeDescriptor,
        mut catalog: Catalog,
        converted: Converted,
    ) -> Result<(), Ended> {
        let path = fork.path().map_err(|error| broken("the fork", &error))?;
        let cut = path.start();
        let mut shipper = Shipper::new(
            fork.volume,
            path,
            fork.members(),
            cut,
            cut.lsn,
            self.instance.limits.of_shipper(),
        );
        for group in &fork.groups[1..] {
            shipper.add_group(GroupMembers {
                group: GroupId::from_raw(group.group),
                membership: group.membership(),
                members: group.members.iter().map(|member| member.member()).collect(),
                last: None,
            });
        }
        let mut shipping = Shipping::new(shipper, Copies::connect(&fork.members(), &self.instance.caller))?;
        let removals = converted.removals.into_iter().zip(1..);
        let removals = Vec::from_iter(
            removals
                .map(|((record, touches), count)| removal(record, &touches, cut.lsn.advanced_by(count), &mut catalog)),
        );
        let mut contents = (converted.additions)(&mut catalog);
        let log_start = D::log_needed_from(contents.end);
        let value = Bytes::copy_from_slice(&log_start.raw().to_le_bytes());
        catalog.set_blob(LOG_START.to_owned(), Some(value), contents.end, &mut contents.catalog);
        let additions = contents.into_flushes(cut.lsn.advanced_by(removals.len() as u64), catalog.stripes);
        let flushes = removals.into_iter().map(io::Result::Ok).chain(additions);
        // It is announced only as far as the fork is durable.
        shipping.shipper.raise_floor(log_start);
        loading::ship(&mut shipping, flushes, Shipper::durable, &mut || {
            self.mesh.crash_point("upgrade-loading")
        })
        .await?;
        shipping.until(ANNOUNCEMENT_LIMIT, Shipper::has_told_the_end).await?;
        // The connections send the announcement meanwhile.
        tokio::time::sleep(2 * TICK).await;
        Ok(())
    }
}

/// The flush of a record that drops forks. It has no marks, because no server can start there.
fn removal(bytes: Bytes, touches: &[Touch], end: Lsn, catalog: &mut Catalog) -> FlushParts {
    let (mut groups, mut shares, mut entries) = (BTreeSet::new(), Shares::default(), Vec::new());
    catalog.groups_that_lose(touches, &mut groups);
    shares.keep(end, Item::Record { end, bytes }, &route(touches, groups, catalog));
    for touch in touches {
        if let Touch::Truncate { fork, .. } = touch {
            catalog.set_fork(*fork, None, end, &mut entries);
        }
    }
    FlushParts {
        end,
        boundary: end,
        catalog: entries,
        written_at_us: now_us().unsigned_abs(),
        ..shares.into_flush()
    }
}
