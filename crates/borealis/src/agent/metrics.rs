//! What the agent tells in numbers.

use telemetry::metrics::Sampled;

telemetry::metrics! {
    /// The agent: whether the daemons of the host live.
    pub AGENT;
    /// Whether the daemon lives (1) or not (0).
    pub(super) DAEMON_UP: Sampled = Sampled::gauge("agent_daemon_up", &["name", "kind"]);
    /// Whether the daemon keeps dying young (1).
    pub(super) DAEMON_FAILING: Sampled = Sampled::gauge("agent_daemon_failing", &["name", "kind"]);
    /// Times that this agent started the daemon: all but the first are restarts.
    pub(super) DAEMON_STARTS: Sampled = Sampled::counter("agent_daemon_starts_total", &["name", "kind"]);
}
