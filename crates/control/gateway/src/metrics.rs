//! The gateway's metrics.

use telemetry::metrics::{Counter, Gauge, Sampled};

telemetry::metrics! {
    /// The metrics of the gateway.
    pub GATEWAY;
    /// Whether this gateway is connected to the gateway of another host (1) or not (0).
    pub(crate) HOST_REACHABLE: Sampled = Sampled::gauge("gateway_host_reachable", &["host"]);
    /// Connections passed to a storage node or a proxy.
    pub(crate) PASSED: Counter = Counter::new("gateway_connections_passed_total");
    /// Incoming connections that were refused, were invalid or stayed silent.
    pub(crate) REFUSED: Counter = Counter::new("gateway_connections_refused_total");
    /// Unauthenticated connections that were closed to make room for newer ones.
    pub(crate) EVICTED: Counter = Counter::new("gateway_connections_evicted_total");
    /// Open connections that are forwarded to or from another host.
    pub(crate) FORWARDS: Gauge = Gauge::new("gateway_forwarded_connections");
    /// Local connections that were closed because the other host was unreachable.
    pub(crate) FORWARDS_FAILED: Counter = Counter::new("gateway_forwards_failed_total");
    /// Bytes sent to other hosts on forwarded connections.
    pub(crate) FORWARDED_BYTES: Counter = Counter::new("gateway_forwarded_bytes_total");
    /// TLS connections opened for forwarding. Each serves many forwarded connections in turn.
    pub(crate) TUNNELS_OPENED: Counter = Counter::new("gateway_tunnels_opened_total");
}
