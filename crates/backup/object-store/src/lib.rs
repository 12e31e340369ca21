//! The seam to where archives lie: a folder, or a bucket of a server that speaks S3.
//!
//! Invariants:
//! - An object is there whole or not at all, and is durable once it is said to be made. A [`Store`] never overwrites one.
//! - Credentials and signatures stand in no error, and go to no other server than the one that a person named.
//! - An [`Access`] alone decides which servers are contacted. This crate reads no environment variable, and has no fallback to
//!   the instance metadata service.

mod access;
mod credentials;
mod download;
mod failure;
mod folder;
mod links;
mod location;
mod patient;
mod profile;
mod proxy;
mod response;
pub mod retry;
mod roles;
mod s3;
mod service_client;
mod store;
mod tls;
mod transfer;
mod transport;
mod upload;

pub use access::{Access, Account, CredentialSource, Credentials, Encryption, Route};
pub use download::Download;
pub use folder::Folder;
pub use links::Links;
pub use location::Location;
pub use patient::{Patience, Patient};
pub use profile::{Profile, ProfileFile, decode_text, decode_token};
pub use proxy::Proxy;
pub use roles::{CONTAINER_TOKEN_VARIABLE, RoleVariables};
pub use s3::{Bucket, LINK_SECONDS_MAX};
pub use service_client::{ServiceClient, ServiceError, ServiceRequest, ServiceResponse};
pub use store::{Creation, OBJECT_BYTES_MAX, Store, StoreError, Trouble};
pub use transfer::{Key, Transfer};
pub use upload::Upload;

impl Location {
    /// Opens the store for a daemon. No request is sent yet.
    pub fn open(&self, access: &Access) -> Result<Box<dyn Store>, StoreError> {
        self.open_with(access, Patience::DAEMON)
    }

    /// Opens the store with another retry policy.
    pub fn open_with(&self, access: &Access, patience: Patience) -> Result<Box<dyn Store>, StoreError> {
        Ok(match self {
            Location::Folder(folder) => Box::new(Folder::new(folder)),
            Location::Bucket { bucket, prefix } => {
                Box::new(Patient::new(Bucket::new(bucket, prefix, access)?, patience))
            }
        })
    }
}
