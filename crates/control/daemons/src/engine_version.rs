//! Starts an instance process again with the major version of its volume.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use cluster_records::crash_points::crash_point;
use cluster_records::layout::Layout;
use daemon_clients::agent_protocol::{AgentRequest, ask};

/// The process keeps its ID, so the agent sees no exit and begins no failover.
pub(crate) fn start_again(layout: &Layout) -> Result<!> {
    ask::<()>(layout, AgentRequest::FollowEngineVersion).context("follow the engine version of the volume")?;
    crash_point("upgrade-version-recorded");
    tracing::info!("instance.restart: the volume has another engine version");
    audit_log::flush();
    let mut arguments = std::env::args_os();
    let program = arguments.next().context("the program has no name")?;
    Err(Command::new(program).args(arguments).exec()).context("start the instance process again")
}
