//! Operations on backups, snapshots and exports.

operations! {
    /// An operation on backups, snapshots and exports.
    BackupRequest {}
}
