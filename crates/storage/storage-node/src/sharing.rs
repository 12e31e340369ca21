//! Which volumes another region may read.

use std::fmt::Debug;
use std::io;
use std::pin::Pin;

use units::VolumeId;

/// Knows the global databases of the node's region.
pub trait Sharing: Debug + Send + Sync {
    /// Whether the volume belongs to a global database of which `region` is a member.
    fn is_shared<'a>(&'a self, region: &'a str, volume: VolumeId) -> SharingAnswer<'a>;
}

/// An error means that the answer is not known at the moment.
pub type SharingAnswer<'a> = Pin<Box<dyn Future<Output = io::Result<bool>> + Send + 'a>>;
