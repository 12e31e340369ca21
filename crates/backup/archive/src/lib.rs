//! A volume's history in an object store (`docs/internals/formats/backup-repository.md`).
//!
//! An [`Archiver`] adds one [`Round`] after the other: the versions that lead from one cut to a later one. A [`Catalog`] knows the
//! rounds, and a [`Plan`] names the objects that make a volume as of one cut.
//!
//! Invariants:
//! - A list names only objects that are there. It is made only if its number is free, and never changed.
//! - An object goes only after a list that does without it is there, and while no restore has a [`Lease`].
//! - A time or a snapshot that depends on known [`Damage`] is not reported as restorable.
//! - What the archive has is decided by paths and positions alone, never by a volume's identity.
//! - No clock, socket, file or random number but those of the store and the [`Source`].

mod archiver;
mod catalog;
mod check;
mod damage;
mod envelope;
mod error;
mod expiring;
mod footing;
mod format;
mod gathering;
mod leases;
mod limits;
mod lists;
mod objects;
mod ownership;
mod parts;
mod plan;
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
pub use damage::{Damage, Fault, Rollback};
pub use envelope::{FORMAT_VERSION, Object};
pub use error::ArchiveError;
pub use format::{Cut, Cuts, List, ObjectName, Plan, Round, Settings, Shape, Share, Snapshot};
pub use gathering::Gathering;
pub use leases::{LEASE_DAYS, Lease, Leased, require_kept};
pub use limits::Limits;
pub use objects::{changed, is_made, read, read_each, read_outlines, read_range};
pub use ownership::Ownership;
pub use parts::{Head, Part, Parts};
pub use plan::Wanted;
pub use scan::Scan;
pub use snapshots::{SNAPSHOTS_MAX, copy_snapshot, open_share, share_snapshot};
pub use source::{Left, Look, Source};
pub use verify::{Verdict, probe, verify};
