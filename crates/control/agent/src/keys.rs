//! Holds the unwrapped data keys for the daemons of this host.
//!
//! Invariant: the key service and the metadata store are called on other threads, so neither delays supervision.

mod holder;
mod socket;
pub(crate) mod synchronization;
pub(crate) mod unwrapping;

use std::sync::Arc;

use anyhow::Result;
use cluster_records::layout::Layout;

pub(crate) use holder::Holder;
pub use unwrapping::{KEY_CHECK_INTERVAL, KEY_RETRY_PAUSE};

/// Begins to unwrap and serve the keys of the key file.
pub(super) fn start(home: &Layout) -> Result<Arc<Holder>> {
    let holder = Arc::new(Holder::load(home)?);
    unwrapping::start_missing(&holder);
    synchronization::start(holder.clone())?;
    socket::serve(holder.clone())?;
    Ok(holder)
}
