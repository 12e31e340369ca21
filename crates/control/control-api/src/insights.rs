//! Operations on database load and its cost.

operations! {
    /// An operation on database load and its cost.
    InsightRequest {
    }
}
