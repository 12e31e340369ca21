//! The checks of `borealis doctor`, and the bundle for a bug report.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Checks a cluster and its hosts for faults, and against the production checklist.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Diagnose;

/// The result of [`Diagnose`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Diagnosis {
    /// At least one for each check.
    pub findings: Vec<Finding>,
}

/// One result of a check.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// Such as `disks`.
    pub check: String,
    /// How serious it is.
    pub level: Level,
    /// What is wrong, if anything.
    pub message: Option<String>,
    /// What to do about it.
    pub remedy: Option<String>,
}

/// How serious a finding is.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// The check has found nothing.
    Ok,
    /// The cluster works, but is not set up for production.
    Warning,
    /// Something has failed, or the check could not run.
    Error,
}

/// Collects the cluster's state and this host's logs, without secrets and statement texts.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CollectBundle;

/// The result of [`CollectBundle`]. It is meant for people, and its structure may change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Bundle {
    /// The results of several queries.
    pub state: Value,
    /// The last lines of each log.
    pub logs: BTreeMap<String, Vec<String>>,
}
