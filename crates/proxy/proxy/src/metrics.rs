//! What the cluster endpoint tells in numbers.

use pg_session::PinReason;
use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};

telemetry::metrics! {
    /// The cluster endpoint.
    pub PROXY;
    /// Client connections accepted.
    pub(crate) ACCEPTED: Counter = Counter::new("proxy_connections_total");
    /// Open client connections, including those attached to a backend.
    pub(crate) OPEN: Gauge = Gauge::new("proxy_connections_open");
    /// Connections waiting for a writer to become available.
    pub(crate) HELD: Gauge = Gauge::new("proxy_connections_held");
    /// Connections waiting for a free backend.
    pub(crate) WAITING: Gauge = Gauge::new("proxy_connections_waiting");
    /// Refused connections: the connection limit was reached (`no_place`) or exceeded so far that no error was sent
    /// (`overrun`), no writer (`no_writer`) or backend (`no_backend`) became available in time, the client's address is
    /// not allowed (`not_allowed`) or has too many unauthenticated connections (`too_many_logins`), or a remote client
    /// did not use TLS (`no_tls`).
    pub(crate) REFUSED: CounterBy<7> = CounterBy::new("proxy_connections_refused_total", &["reason"], [
        "no_place", "overrun", "no_writer", "no_backend", "not_allowed", "too_many_logins", "no_tls"
    ]);
    /// Time that a connection waited for a writer.
    pub(crate) HOLD_SECONDS: Histogram<16> = Histogram::seconds("proxy_connection_hold_seconds");
    /// Connections handed over to a backend. Their traffic no longer passes through the proxy.
    pub(crate) HANDED_OVER: Counter = Counter::new("proxy_connections_handed_over_total");
    /// Connections handed over to an idle backend, so that PostgreSQL did not have to start a process.
    pub(crate) TO_FREE_BACKENDS: Counter = Counter::new("proxy_connections_to_free_backends_total");
    /// Authenticated connections that are detached from any backend. They are attached with their next request.
    pub(crate) KEPT: Gauge = Gauge::new("proxy_connections_kept");
    /// Connections in a multiplexed group, in which one backend serves several clients.
    pub(crate) MULTIPLEXED: Gauge = Gauge::new("proxy_connections_guests");
    /// Times that a detached session was attached to a backend.
    pub(crate) MOVED: Counter = Counter::new("proxy_connections_moved_total");
    /// Times that a session was moved to another instance, because the instances of its endpoint had changed.
    pub(crate) REBALANCED: Counter = Counter::new("proxy_connections_rebalanced_total");
    /// Sessions of this host's reader endpoint and custom endpoints, by the instance's name and the endpoint's port.
    pub(crate) ENDPOINT_SESSIONS: Sampled = Sampled::gauge("proxy_endpoint_sessions", &["name", "port"]);
    /// Connections that are pinned to their backend, by the first reason.
    pub(crate) PINNED: Sampled = Sampled::gauge("proxy_connections_tied", &["reason"]);
    /// Pinned connections that were closed because their backend exited.
    pub(crate) CLOSED_PINNED: CounterBy<{ PinReason::ALL.len() }> =
        CounterBy::new("proxy_connections_closed_tied_total", &["reason"], PinReason::NAMES);
    /// MariaDB sessions that were closed with their server because they could not move, by the reason.
    pub(crate) CLOSED_MYSQL: CounterBy<{ innodb_session::PinReason::NAMES.len() }> =
        CounterBy::new("proxy_mariadb_sessions_closed_total", &["reason"], innodb_session::PinReason::NAMES);
    /// Requests that were cancelled while they waited for a backend.
    pub(crate) CANCELLED: Counter = Counter::new("proxy_requests_cancelled_total");
    /// Sessions that the proxy was asked to end, by `borealis clients terminate` or `DROP DATABASE ... WITH (FORCE)`.
    pub(crate) TERMINATED: Counter = Counter::new("proxy_connections_terminated_total");
    /// Connections closed because the writer changed.
    pub(crate) CUT: Counter = Counter::new("proxy_connections_cut_total");
    /// Clients of this host's endpoints that are forwarded to an instance on another host or in another region.
    pub(crate) FORWARDED: Gauge = Gauge::new("proxy_connections_forwarded");
    /// Clients of other hosts' endpoints that an instance on this host serves.
    pub(crate) RELAYED: Gauge = Gauge::new("proxy_connections_relayed");
    /// Forwarded clients whose instance's host failed or fell silent, by whether their state was `recovered` or `lost`.
    pub(crate) INTERRUPTED: CounterBy<2> = CounterBy::new("proxy_forwarding_failures_total", &["result"], ["recovered", "lost"]);
    /// Other hosts of this region whose proxy has not been heard for a second.
    pub(crate) SILENT_PEERS: Sampled = Sampled::gauge("proxy_peers_silent", &[]);
    /// 1 if the endpoints accept clients on their listen addresses; 0 if the host is cut off or lacks the endpoint role.
    pub(crate) READY: Sampled = Sampled::gauge("proxy_ready", &[]);
    /// Changes of the writer, including the first assignment.
    pub(crate) WRITER_CHANGES: Counter = Counter::new("proxy_writer_changes_total");
    /// Failed requests to the control process for the current writer. The proxy keeps using the last known writer.
    pub(crate) WRITER_UNKNOWN: Counter = Counter::new("proxy_writer_questions_failed_total");
}

/// Why a connection was refused: places of the label's values.
#[derive(Clone, Copy)]
pub(crate) enum Reason {
    NoPlace,
    Overrun,
    NoWriter,
    NoBackend,
    NotAllowed,
    TooManyLogins,
    NoTls,
}

impl Reason {
    /// The SQLSTATE that the client gets.
    pub(crate) fn code(self) -> &'static str {
        match self {
            Reason::NoWriter => "57P03",
            Reason::NoPlace | Reason::Overrun | Reason::NoBackend | Reason::TooManyLogins => "53300",
            Reason::NotAllowed | Reason::NoTls => "28000",
        }
    }
}

/// Counts a connection that was refused.
pub(crate) fn refused(reason: Reason) {
    REFUSED.add(reason as usize, 1);
}
