//! Operations on event subscriptions.

operations! {
    /// An operation on event subscriptions.
    NotificationRequest {
    }
}
