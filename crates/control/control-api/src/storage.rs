//! Operations on storage nodes and volumes.

mod metadata;
mod nodes;
mod retention;
mod scrub;
mod usage;

pub use metadata::{
    DescribeMetadata, DiscardSecrets, DiscardedSecrets, MetadataMember, MetadataRecovery, MetadataStore,
    RecoverMetadata,
};
pub use nodes::{
    AddStorageNode, DesiredState, DrainStorageNode, KeepStorageNode, ListStorageNodes, ListedNode, Rebalancing,
    Relocation, RelocationState, RemoveStorageNode, ReplaceStorageNode, StorageList, StorageNode, ZONES,
};
pub use retention::{GetRetention, Retention, SetRetention, describe_retention};
pub use scrub::{ScrubOutcome, ScrubReport, ScrubStorage, ScrubbedNode, UnreachableNode};
pub use usage::{ClusterUsage, MeasureStorageUsage, StorageUsage};

operations! {
    /// An operation on storage nodes and volumes.
    StorageRequest {
        Query ListStorageNodes -> StorageList;
        Query MeasureStorageUsage -> StorageUsage;
        Change AddStorageNode -> StorageNode;
        Change ReplaceStorageNode -> Relocation;
        Change DrainStorageNode -> Relocation;
        Change KeepStorageNode -> StorageNode;
        Change RemoveStorageNode -> StorageNode;
        Change ScrubStorage -> ScrubReport;
        Query DescribeMetadata -> MetadataStore;
        Change RecoverMetadata -> MetadataRecovery;
        Change DiscardSecrets -> DiscardedSecrets;
        Query GetRetention -> Retention;
        Change SetRetention -> Retention;
    }
}
