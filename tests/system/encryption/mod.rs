//! Encryption at rest: of the volume, the caches, the metadata store and the backups.

mod backups;
mod key_service;
mod lifecycle;
mod metadata;
mod tampering;
