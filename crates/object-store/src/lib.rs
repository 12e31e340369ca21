//! The seam to where archives lie: a folder, or a bucket of a server that speaks S3.
//!
//! Invariants:
//! - An object is there whole or not at all, is durable once it is said to be made, and is never overwritten.
//! - Credentials and signatures stand in no error, and go to no other server than the one that a person named.

mod folder;
mod http;
mod links;
mod location;
mod patient;
mod s3;
mod signature;
mod store;

pub use folder::Folder;
pub use links::Links;
pub use location::{Access, Credentials, Location};
pub use patient::Patient;
pub use s3::Bucket;
pub use signature::LINK_SECONDS_MAX;
pub use store::{Creation, OBJECT_BYTES_MAX, Store, StoreError, Trouble};

impl Location {
    /// The store that lies there. Nothing is asked yet.
    pub fn open(&self, access: &Access) -> Result<Box<dyn Store>, StoreError> {
        Ok(match self {
            Location::Folder(folder) => Box::new(Folder::new(folder)),
            Location::Bucket { bucket, prefix } => Box::new(Patient::new(Bucket::new(bucket, prefix, access)?)),
        })
    }
}
