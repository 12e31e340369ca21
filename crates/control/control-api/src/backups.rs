//! Operations on backups, snapshots and exports.

mod continuous;
mod default_store;
mod exports;
mod imports;
mod listing;
mod report;
mod snapshots;
mod store;

pub use continuous::*;
pub use default_store::*;
pub use exports::*;
pub use imports::*;
pub use listing::*;
pub use report::*;
pub use snapshots::*;
pub use store::*;

operations! {
    /// An operation on backups, snapshots and exports.
    BackupRequest {
        Query DescribeBackup -> Option<Backup>;
        Change ConfigureBackup -> BackupConfigured;
        Change BackUpNow -> Backup;
        Change VerifyBackup -> Verification;
        Change DisableBackup -> BackupDisabled;
        Query DescribeStores -> Stores;
        Change SetDefaultStore -> Stores;
        Change RememberStore -> Stores;
        Change ForgetStore -> Stores;
        Change BackUpToDefaultStore -> BackupConfigured;
        Change PruneRepository -> RepositoryPruned;
        Query ListRepositories -> Vec<ListedRepository>;
        Query ListSnapshots -> Vec<Snapshot>;
        Change CreateSnapshot -> SnapshotChanged;
        Change RemoveSnapshot -> SnapshotChanged;
        Change CopySnapshot -> SnapshotCopied;
        Change ShareSnapshot -> SnapshotShared;
        Change ExportSnapshot -> SnapshotExported;
        Change ExportWal -> WalExported;
        Query InspectDump -> DumpReport;
        Change ImportDump -> DumpReport;
    }
}
