//! Keeps the history of metrics, and evaluates alarms on it.
