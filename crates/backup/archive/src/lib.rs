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
//! - Checking and pruning need no key, so a missing key is never taken for damage.
//! - No clock, socket, file or random number but those of the store, the [`Source`] and its [`Keys`].

mod ancestry;
mod archiver;
mod catalog;
mod check;
mod coalescing;
mod contents;
mod damage;
mod envelope;
mod error;
mod expiring;
mod format;
mod keys;
mod leases;
mod limits;
mod manifests;
mod objects;
mod ownership;
mod parts;
mod plan;
mod plan_writer;
mod pruning;
mod replacements;
mod scan;
mod snapshots;
mod source;
mod succession;
mod sweep;
mod transfer;
mod verify;
pub mod writer_mark;

pub use archiver::{Archiver, EncryptionProgress, Progress, Task};
pub use catalog::{Catalog, Span};
pub use check::Scope;
pub use coalescing::Coalescer;
pub use contents::{decode_parts, decode_settings, read_blocks, read_outlines, read_parts, read_settings};
pub use damage::{Damage, Fault, Rollback};
pub use envelope::{ENCRYPTED_FORMAT_VERSION, FORMAT_VERSION, Object};
pub use error::ArchiveError;
pub use format::{Cut, Cuts, Encrypted, Increment, Manifest, ObjectName, Plan, Settings, Shape, Share, Snapshot};
pub use keys::{Keys, KeysInUse, WrappedKeys};
pub use leases::{LEASE_DAYS, Lease, Leased, require_kept};
pub use limits::Limits;
pub use objects::{changed, is_made, read, read_each, read_range};
pub use ownership::Ownership;
pub use parts::{Head, Part, Parts};
pub use plan::Wanted;
pub use plan_writer::PlanWriter;
pub use pruning::{Pruned, prune};
pub use replacements::Replacements;
pub use scan::Scan;
pub use snapshots::{SNAPSHOTS_MAX, copy_snapshot, open_share, require_destination, require_room, share_plan};
pub use source::{Left, Look, Source};
pub use sweep::Obstacle;
pub use verify::{Verification, probe, require_own, verify};
