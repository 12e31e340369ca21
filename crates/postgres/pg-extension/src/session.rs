//! Client sessions: authentication, the handover from the proxy, connection pooling, and what a client may learn of a commit.

pub mod audit;
pub mod authentication;
pub mod builtin_hba;
pub mod client_address;
pub mod client_places;
pub mod client_socket;
pub mod commit_guard;
pub mod direct_clients;
pub mod drain;
pub mod early_release;
pub mod encryption;
pub mod endpoint;
pub mod handover;
pub mod iam;
pub mod introduction;
pub mod login_triggers;
pub mod pause;
pub mod pooling;
pub mod read_lease;
pub mod rotated_passwords;
pub mod send_guard;
pub mod shipper_login;
