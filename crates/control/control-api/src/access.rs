//! Operations on access keys and the API process.

operations! {
    /// An operation on access keys and the API process.
    AccessRequest {
    }
}
