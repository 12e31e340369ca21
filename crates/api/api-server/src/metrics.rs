//! The metrics of the API process itself.

use telemetry::metrics::{Counter, Gauge, Histogram};

telemetry::metrics! {
    /// The metrics of the API process.
    pub API;
    /// Open connections to the API and the console.
    pub(crate) CONNECTIONS: Gauge = Gauge::new("api_connections");
    /// The time taken to answer a request to an AWS API.
    pub(crate) REQUEST_SECONDS: Histogram<16> = Histogram::seconds("api_request_seconds");
    /// Requests and connections that were refused for their credentials, origin or address.
    pub(crate) DENIED: Counter = Counter::new("api_requests_denied_total");
    /// Requests to an AWS API that ended with a server error.
    pub(crate) FAILED: Counter = Counter::new("api_requests_failed_total");
}
