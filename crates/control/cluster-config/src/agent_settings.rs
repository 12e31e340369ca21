//! `DIR/config/agent.json`, which is optional. A change takes effect without a restart.

use std::num::NonZeroU64;
use std::time::Duration;

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::layout::Layout;
use crate::setup::configuration;

const NAME: &str = "agent";

/// The agent's settings, for all clusters of the directory.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AgentConfig {
    /// How long an instance may be frozen before it is replaced. `None` turns replacement off.
    pub failure_timeout_seconds: Option<NonZeroU64>,
}

impl Default for AgentConfig {
    fn default() -> AgentConfig {
        AgentConfig {
            failure_timeout_seconds: NonZeroU64::new(2),
        }
    }
}

impl AgentConfig {
    pub fn load(layout: &Layout) -> Result<AgentConfig> {
        Ok(configuration::read_optional(layout, NAME)?.unwrap_or_default())
    }

    /// Stores the value of `up --failure-timeout`.
    pub fn store_failure_timeout(layout: &Layout, seconds: Option<u64>) -> Result<()> {
        let failure_timeout_seconds = seconds.and_then(NonZeroU64::new);
        configuration::store(
            layout,
            NAME,
            &AgentConfig {
                failure_timeout_seconds,
            },
        )
    }

    /// How long an instance may be frozen, or `None` if it is never replaced.
    pub fn failure_timeout(&self) -> Option<Duration> {
        self.failure_timeout_seconds
            .map(|seconds| Duration::from_secs(seconds.get()))
    }
}
