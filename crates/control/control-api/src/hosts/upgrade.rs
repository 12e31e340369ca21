//! Rolling upgrades.

use serde::{Deserialize, Serialize};

/// Moves the daemons of all hosts, one at a time, to the calling program and to the installed version of their engine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upgrade;

/// The result of [`Upgrade`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Upgraded {
    /// The release that runs now.
    pub version: String,
    /// The SHA-256 of its program, in hexadecimal.
    pub checksum: String,
    /// What was done, in order. It is empty if everything was up to date.
    pub steps: Vec<String>,
}
