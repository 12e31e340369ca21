//! `global join --from-backup`: a new region restores the primary's backup, so that only newer changes cross the link.
//!
//! Invariant: a state is restored only if the primary's volume has it, and the record has that volume's history before the restore.

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::{global, validation};
use compute::fork::Forking;
use control_api::hosts::StartHost;
use control_api::require;
use daemon_clients::probe::{caller, descriptor};
use daemon_clients::wait::Wait;
use global_state::{Record, Shared};
use units::Epoch;
use volume::VolumeDescriptor;

use crate::clusters::backup_state::BackupState;
use crate::context::{Context, block_on};
use crate::regions::databases;
use crate::regions::protocol::{PeerRequest, ask};
use crate::stores::report_outages;

/// How long the region's daemons may take to start, and the primary's gateway to learn of the region.
const START_TIMEOUT: Duration = Duration::from_secs(60);
const REPEAT: &str = "repeat `borealis global join` with the primary's current backup, or without --from-backup";

/// The newest state of the backup that a join names, if it names one.
pub(super) fn find(context: &Context<'_>, request: &StartHost) -> Result<Option<BackupState>> {
    let (source, key) = (
        request.region_join.as_ref().and_then(|join| join.backup.as_ref()),
        request.creation.encryption.as_ref(),
    );
    source
        .map(|source| report_outages(context, || BackupState::find(context, context.home, source, key)))
        .transpose()
}

/// Releases a receiver that waits for a backup. If this join names none, the receiver seeds the volume over the link.
pub(super) fn complete(context: &Context<'_>, request: &StartHost) -> Result<()> {
    let home = context.home;
    let Some(record) = global::load(home)?.filter(|record| record.awaits_backup) else {
        return Ok(());
    };
    if while_starting(|| block_on(descriptor(&home.control())))?.is_none()
        && let Some(state) = find(context, request)?
    {
        restore(context, &record.shared, &state)?;
    }
    update(home, |record| record.awaits_backup = false)
}

fn restore(context: &Context<'_>, known: &Shared, state: &BackupState) -> Result<()> {
    let (home, primary) = (context.home, known.primary());
    let request = PeerRequest::DescribeVolume {
        database: known.id.clone(),
    };
    let (volume, shared): (String, Shared) = while_starting(|| ask(home, primary, &request))?;
    require!(state.is_part_of(&VolumeDescriptor::parse(&volume)?)?, NotRestorable,
        "the backup's newest state does not belong to the volume in {primary}"; "{REPEAT}");
    update(home, |record| {
        record.merge(&shared);
        record.volume_history = shared.history.clone();
    })?;
    context.step(format!("seeding the volume as {}", state.origin()));
    let (control, caller, cluster) = (home.control(), caller(home)?, Cluster::load(home)?);
    let fill = async {
        state.skip_epochs(home).await?;
        // The receiver takes no epoch while it waits.
        let epoch = Epoch::from_raw(control.take_epoch_as(&validation::writer(&cluster)?.name).await?.epoch);
        let mut forking = Forking::new(&control, &caller, epoch).for_secondary();
        state.fill(context, home, &mut forking, &mut |_| {}).await
    };
    report_outages(context, || block_on(fill)).map(drop)
}

fn update(home: &Layout, change: impl Fn(&mut Record)) -> Result<()> {
    global::update(&home.store()?, home, |record| {
        record.as_mut().map(&change).with_context(databases::left)
    })
}

fn while_starting<T>(attempt: impl Fn() -> Result<T>) -> Result<T> {
    Wait::up_to(START_TIMEOUT).with_costly_probes().retry(attempt)
}
