//! Keeps the history of metrics, and evaluates alarms on it.

/// The metrics of all daemons.
pub fn exposition(_home: &cluster_config::layout::Layout) -> anyhow::Result<String> {
    anyhow::bail!("the metrics are not collected")
}
