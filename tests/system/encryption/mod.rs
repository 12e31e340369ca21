//! Encryption at rest: of the volume, the caches, the metadata store and the backups.

mod lifecycle;
