//! The volumes that a cluster had before upgrades to later major versions. They stay until an operator discards them.

use metadata_store::message::Abandonment;
use units::Epoch;
use volume::VolumeDescriptor;

/// Whether an upgrade in the history of the `present` volume has left this one. After a rollback it is an ordinary abandoned volume.
pub fn is_previous(leaving: &Abandonment, present: &VolumeDescriptor) -> bool {
    let is_inherited = |epoch| {
        present
            .timelines
            .iter()
            .any(|timeline| timeline.epoch == Epoch::from_raw(epoch))
    };
    leaving.upgrade_epoch.is_some_and(is_inherited)
}
