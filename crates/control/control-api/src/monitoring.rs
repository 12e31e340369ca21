//! Operations on metric history and alarms.

operations! {
    /// An operation on metric history and alarms.
    MonitoringRequest {
    }
}
