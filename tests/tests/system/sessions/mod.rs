//! Sessions that move to another backend or instance.

mod endpoint;
pub mod kept_clients;
mod lost_clients;
mod lost_requests;
