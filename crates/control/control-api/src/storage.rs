//! Operations on storage nodes and volumes.

operations! {
    /// An operation on storage nodes and volumes.
    StorageRequest {}
}
