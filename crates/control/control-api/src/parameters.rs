//! Operations on managed parameters, instance classes and maintenance.

operations! {
    /// An operation on managed parameters, instance classes and maintenance.
    ParameterRequest {
    }
}
