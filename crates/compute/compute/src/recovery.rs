//! Volume recovery, carried out: messages to the copies, and the compare-and-swap in the metadata store.

use std::time::Duration;

use metadata_store::message;
use tokio::time::{Instant, timeout_at};
use units::Epoch;
use volume::fleet::{Identities, Pace};
use volume::rescue::Rescue;
use volume::{BeingMade, RecoveredVolume, RecoveryEffect, RecoveryError, VolumeDescriptor, VolumeRecovery};

use crate::copies::Copies;
use crate::ended::Ended;
use crate::fleet::FleetWatch;
use crate::log_links::{CopyEvent, LogEvent};
use crate::metadata::Metadata;
use crate::status::{ChangeStatus, InstanceStatus, SharedStatus};
use crate::system::random_bytes;

/// The control process calls a node silent that it has not heard of for so long: also one that it never heard, since it started.
const SILENT_AFTER_MS: u64 = 4_000;
const TICK: Duration = Duration::from_millis(5);

/// Opens the volume in the taken epoch. `descriptor` is as it was read with the epoch.
pub(crate) async fn recover(
    epoch: Epoch,
    descriptor: VolumeDescriptor,
    metadata: &Metadata,
    copies: &mut Copies,
    watch: &FleetWatch,
    limit: Duration,
    status: &SharedStatus,
) -> Result<RecoveredVolume, Ended> {
    let began = Instant::now();
    let mut opening =
        VolumeRecovery::new(epoch, descriptor.clone()).map_err(|error| Ended::Unusable(error.to_string()))?;
    let mut rescue = Rescue::new(
        watch.now(),
        descriptor,
        Pace::default(),
        Identities::from_seed(random_bytes()?),
    );
    let mut ticks = tokio::time::interval(TICK);
    let mut effects = Vec::new();
    for group in rescue.groups(watch.now(), &mut watch.fleet.borrow_mut()) {
        tracing::warn!(%group, "volume.open: it has lost its write quorum, so its segments will be rebuilt");
        opening.look_at(group, &mut effects);
    }
    for segment in copies.log.connected() {
        opening.connected(segment, &mut effects);
    }
    loop {
        for effect in std::mem::take(&mut effects) {
            match effect {
                // A connection that did not take it reports its end, and the next one begins anew.
                RecoveryEffect::Send { segment, request } => drop(copies.log.post(segment, &request)),
                RecoveryEffect::Connect(group, members) => {
                    for segment in copies.add(group, &members) {
                        opening.connected(segment, &mut effects);
                    }
                }
                RecoveryEffect::Create { node, request } => watch.call(node, request, || ()),
                RecoveryEffect::CompareAndSwap(next) => {
                    let swapped = timeout_at(Instant::now() + limit, metadata.swap(&next))
                        .await
                        .map_err(|_| {
                            Ended::Broken(
                                "the metadata store does not say whether the new timeline is recorded".to_owned(),
                            )
                        })?;
                    opening.recorded(swapped, &mut effects).map_err(ended)?;
                }
                RecoveryEffect::Recovered(opened) => {
                    copies.keep_members(&opened.descriptor);
                    return Ok(*opened);
                }
            }
        }
        if !effects.is_empty() {
            continue;
        }
        tell(&opening, &rescue, watch, &mut status.borrow_mut());
        tokio::select! {
            event = copies.events.recv() => {
                let Some(LogEvent { segment, event }) = event else {
                    return Err(Ended::Broken("every connection was closed".to_owned()));
                };
                match event {
                    CopyEvent::Connected => opening.connected(segment, &mut effects),
                    CopyEvent::Disconnected => opening.disconnected(segment, &mut effects),
                    CopyEvent::Response(response) => {
                        opening.response(began.elapsed(), segment, response, &mut effects).map_err(ended)?;
                    }
                }
            }
            _ = ticks.tick() => {
                opening.tick(began.elapsed(), &mut effects).map_err(ended)?;
                let rescued = rescue.tick(watch.now(), &mut watch.fleet.borrow_mut(), &mut opening, &mut effects);
                rescued.map_err(|error| Ended::Unusable(error.to_string()))?;
                if rescue.progressed_at() + limit < watch.now() {
                    let missing = opening.missing().join(", ");
                    return Err(Ended::Broken(format!("{} took too long; without an answer: {missing}", opening.activity())));
                }
            }
        }
    }
}

fn ended(error: RecoveryError) -> Ended {
    match error {
        RecoveryError::Superseded { .. } | RecoveryError::Conflict => Ended::Broken(error.to_string()),
        RecoveryError::DescriptorOutdated { .. } | RecoveryError::Descriptor(_) | RecoveryError::Groups { .. } => {
            Ended::Unusable(error.to_string())
        }
    }
}

/// Tells what the recovery does, and what an operator who waits for it can do.
fn tell(opening: &VolumeRecovery, rescue: &Rescue, watch: &FleetWatch, status: &mut InstanceStatus) {
    const ACTIVITY: &str = "rebuilding a segment during volume recovery";
    let made = opening.being_made();
    status.activity = opening.activity().to_owned();
    if made.is_empty() && !opening.short().is_empty() {
        status.activity += &remark(&opening.missing(), &watch.registry.borrow(), rescue.has_lost_copies());
    }
    let change = |made: BeingMade| ChangeStatus {
        leaving: made.leaving,
        ..ChangeStatus::of(made.group, &made.joining, ACTIVITY, &watch.fleet.borrow())
    };
    status.changes = made.into_iter().map(change).collect();
    status.without_spare = rescue.without_spare().iter().cloned().collect();
}

/// What there is to say of the nodes that a volume recovery waits for. Nobody is advised to give up nodes that are only starting.
fn remark(missing: &[String], nodes: &[message::StorageNode], has_lost_copies: bool) -> String {
    let waited_for = || nodes.iter().filter(|node| missing.contains(&node.name));
    if has_lost_copies || waited_for().any(|node| !node.is_alive && SILENT_AFTER_MS <= node.silent_ms) {
        return ": too few answer; `borealis storage replace` replaces nodes that are permanently lost".to_owned();
    }
    let starting: Vec<&str> = waited_for()
        .filter(|node| node.is_alive)
        .map(|node| node.name.as_str())
        .collect();
    match starting.as_slice() {
        [] => String::new(),
        [one] => format!(": {one} is starting"),
        several => format!(": {} are starting", several.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nodes_that_are_silent_are_to_be_given_up() {
        let node = |name: &str, is_alive, silent_ms| message::StorageNode {
            name: name.to_owned(),
            zone: "a".to_owned(),
            address: String::new(),
            wish: message::DesiredNodeState::Keep,
            is_alive,
            is_overdue: false,
            silent_ms,
            disk_used_bytes: 0,
            disk_total_bytes: 0,
            held_bytes: 0,
            sync_us: None,
            location: None,
        };
        let missing = ["one".to_owned(), "two".to_owned()];
        let young = [
            node("one", true, 100),
            node("two", true, 0),
            node("three", false, 900_000),
        ];
        assert_eq!(remark(&missing, &young, false), ": one, two are starting");
        assert_eq!(remark(&missing[1..], &young, false), ": two is starting");
        let unheard = [node("one", false, 300), node("two", false, 300)];
        assert_eq!(
            remark(&missing, &unheard, false),
            "",
            "the control process has just started, too"
        );
        assert_eq!(remark(&missing, &[], false), "");
        let silent = [node("one", true, 100), node("two", false, SILENT_AFTER_MS)];
        assert!(remark(&missing, &silent, false).contains("permanently lost"));
        assert!(
            remark(&missing, &young, true).contains("permanently lost"),
            "a copy may be lost where its node lives"
        );
    }
}
