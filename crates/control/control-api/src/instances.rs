//! Operations on instances, endpoints, clients and daemons.

operations! {
    /// An operation on instances, endpoints, clients and daemons.
    InstanceRequest {}
}
