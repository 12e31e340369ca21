//! Operations on a host's directory and its configuration.

operations! {
    /// An operation on a host's directory and its configuration.
    HostRequest {}
}
