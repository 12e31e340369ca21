//! What the cluster endpoint tells in numbers.

use pg_session::Tie;
use telemetry::metrics::{Counter, CounterBy, Gauge, Histogram, Sampled};

telemetry::metrics! {
    /// The cluster endpoint.
    pub PROXY;
    /// Connections of clients that came.
    pub(crate) ACCEPTED: Counter = Counter::new("proxy_connections_total");
    /// Connections of clients that are open, also those that their backends have.
    pub(crate) OPEN: Gauge = Gauge::new("proxy_connections_open");
    /// Connections that wait just now until a writer takes them.
    pub(crate) HELD: Gauge = Gauge::new("proxy_connections_held");
    /// Connections that wait just now for a backend, since all are taken.
    pub(crate) WAITING: Gauge = Gauge::new("proxy_connections_waiting");
    /// Connections that were refused: all places are taken (`no_place`), so many that nobody was told (`overrun`), there
    /// was no writer for as long as clients are held (`no_writer`), or no backend for as long as they wait (`no_backend`). A remote
    /// client's address is not allowed (`not_allowed`) or has too many unauthenticated connections (`too_many_logins`), or the client
    /// did not use TLS (`no_tls`).
    pub(crate) REFUSED: CounterBy<7> = CounterBy::new("proxy_connections_refused_total", &["reason"], [
        "no_place", "overrun", "no_writer", "no_backend", "not_allowed", "too_many_logins", "no_tls"
    ]);
    /// How long a connection waits until a writer takes it.
    pub(crate) HOLD_SECONDS: Histogram<16> = Histogram::seconds("proxy_connection_hold_seconds");
    /// Connections that were handed to their backends: from then on nothing passes through the endpoint.
    pub(crate) HANDED_OVER: Counter = Counter::new("proxy_connections_handed_over_total");
    /// Those of them whose login a free backend took, for which PostgreSQL started no process.
    pub(crate) TO_FREE_BACKENDS: Counter = Counter::new("proxy_connections_to_free_backends_total");
    /// Connections that were let in, and have no backend just now: an idle client gets one when it speaks.
    pub(crate) KEPT: Gauge = Gauge::new("proxy_connections_kept");
    /// Connections that are guests of a party just now: lent to one backend together, which serves whichever of them speaks.
    pub(crate) GUESTS: Gauge = Gauge::new("proxy_connections_guests");
    /// Times that a client was lent to a backend after its first.
    pub(crate) MOVED: Counter = Counter::new("proxy_connections_moved_total");
    /// Connections whose sessions hold something that cannot move, by the first reason.
    pub(crate) TIED: Sampled = Sampled::gauge("proxy_connections_tied", &["reason"]);
    /// Such connections that were closed at their backend's end.
    pub(crate) CLOSED_TIED: CounterBy<{ Tie::ALL.len() }> =
        CounterBy::new("proxy_connections_closed_tied_total", &["reason"], Tie::NAMES);
    /// Requests that were cancelled while they waited for a backend.
    pub(crate) CANCELLED: Counter = Counter::new("proxy_requests_cancelled_total");
    /// Sessions that the proxy was asked to end, by `borealis clients terminate` or `DROP DATABASE ... WITH (FORCE)`.
    pub(crate) TERMINATED: Counter = Counter::new("proxy_connections_terminated_total");
    /// Connections that were cut, since the writer was replaced.
    pub(crate) CUT: Counter = Counter::new("proxy_connections_cut_total");
    /// Times that another writer was named, or the first one.
    pub(crate) WRITER_CHANGES: Counter = Counter::new("proxy_writer_changes_total");
    /// Times that the control process did not say who the writer is; the last one named stands meanwhile.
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
