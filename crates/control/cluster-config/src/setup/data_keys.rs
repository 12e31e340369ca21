//! Gives an instance its cluster's data keys.

use std::io;

use cluster_records::layout::Layout;
use compute::local_encryption::DataKeys;
use daemon_clients::keys::{self, KeyFile};
use encryption::KeySet;

/// The keys of the cluster with this layout.
#[derive(Debug)]
pub(super) struct DataKeysOf(pub(super) Layout);

impl DataKeys for DataKeysOf {
    /// A host that does not know yet assumes that they do.
    fn exist(&self) -> io::Result<bool> {
        let Some(file) = KeyFile::load(&self.0).map_err(explain)? else {
            return Ok(false);
        };
        Ok(file.is_missing || file.clusters.contains_key(&keys::owner_of(&self.0).map_err(explain)?))
    }

    fn get(&self) -> io::Result<KeySet> {
        let keys = keys::require(&self.0).map_err(explain)?;
        Ok(keys.ok_or(io::ErrorKind::NotFound)?.keys)
    }
}

fn explain(error: anyhow::Error) -> io::Error {
    io::Error::other(control_api::Error::from(error).message)
}
