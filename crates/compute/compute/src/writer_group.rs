//! What an instance that is one of several writers asks of their group. Each of its epochs may be on another volume.

use std::pin::Pin;

use metadata_store::Client;
use units::{Epoch, VolumeId};

use crate::ended::Ended;
use crate::status::SharedStatus;

/// A step that waits for other processes.
pub type Step<'a, T> = Pin<Box<dyn Future<Output = Result<T, Ended>> + 'a>>;

/// One instance's part in its group. Each epoch calls the methods in their order.
pub trait WriterGroup {
    /// Whether this is the instance that the metadata store names as the cluster's writer.
    fn is_first(&self) -> bool;

    /// Waits until the instance has a volume with all commits, and returns the client for that volume.
    fn enter<'a>(&'a self, status: &'a SharedStatus) -> Step<'a, Client>;

    /// The volume is open. Fails unless a server may start on it.
    fn confirm<'a>(&'a self, volume: VolumeId, epoch: Epoch, status: &'a SharedStatus) -> Step<'a, ()>;

    /// The server has started. Returns whether it is available already; otherwise the group reports that later.
    fn note_start(&self) -> bool;

    /// Fails if the epoch has to end.
    fn check(&self) -> Result<(), Ended>;

    /// The epoch has ended. Returns what that means for the process.
    fn leave(&self, ended: Ended) -> Ended;

    /// Returns when a pause between two epochs should end early.
    fn wakeup(&self) -> Pin<Box<dyn Future<Output = ()> + '_>>;
}
