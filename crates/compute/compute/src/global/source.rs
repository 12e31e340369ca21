//! The primary region's volume, as a secondary region reads it.

use node_link::Caller;
use units::Epoch;
use volume::VolumeDescriptor;

/// What the holder of the primary's epoch has published. A receiver uses it only if `term` is that of its own volume.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) region: String,
    /// The term to which the volume's log belongs.
    pub(crate) term: Epoch,
    pub(crate) descriptor: VolumeDescriptor,
    /// Connects to that region's storage nodes.
    pub(crate) caller: Caller,
}
