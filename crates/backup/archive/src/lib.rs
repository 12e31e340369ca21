//! The backup repository: a volume's history in an object store (`docs/internals/formats/backup-repository.md`).
//!
//! An [`Archiver`] adds one [`Increment`] after the other: the versions that lead from one cut to a later one. A [`Catalog`]
//! knows the increments, and a [`Plan`] names the objects that make a volume as of one cut.
//!
//! Invariants:
//! - A manifest names only objects that are there. It is made only if its number is free, and never changed.
//! - An object goes only after a manifest that does without it is there, and while no restore has a [`Lease`].
//! - A time or a snapshot that depends on known [`Damage`] is not reported as restorable.
//! - What the archive has is decided by paths and positions alone, never by a volume's identity.
//! - No clock, socket, file or random number but those of the store and the [`Source`].

mod ancestry;
mod archiver;
mod catalog;
mod check;
mod coalescing;
mod damage;
mod envelope;
mod error;
mod expiring;
mod format;
mod leases;
mod limits;
mod manifests;
mod objects;
mod ownership;
mod parts;
mod plan;
mod pruning;
mod scan;
mod snapshots;
mod source;
mod succession;
mod sweep;
mod transfer;
mod verify;

pub use archiver::{Archiver, Progress, Task};
pub use catalog::{Catalog, Span};
pub use check::Scope;
pub use coalescing::Coalescer;
pub use damage::{Damage, Fault, Rollback};
pub use envelope::{FORMAT_VERSION, Object};
pub use error::ArchiveError;
pub use format::{Cut, Cuts, Increment, Manifest, ObjectName, Plan, Settings, Shape, Share, Snapshot};
pub use leases::{LEASE_DAYS, Lease, Leased, require_kept};
pub use limits::Limits;
pub use objects::{changed, is_made, read, read_each, read_outlines, read_range};
pub use ownership::Ownership;
pub use parts::{Head, Part, Parts};
pub use plan::Wanted;
pub use pruning::{Pruned, prune};
pub use scan::Scan;
pub use snapshots::{SNAPSHOTS_MAX, copy_snapshot, open_share, require_destination, require_room, share_snapshot};
pub use source::{Left, Look, Source};
pub use verify::{Verification, probe, require_own, verify};
