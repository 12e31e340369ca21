//! Operations on clusters, their jobs and the event log.

operations! {
    /// An operation on clusters, their jobs and the event log.
    ClusterRequest {}
}
