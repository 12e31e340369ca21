//! The process that carries out a job, or a request with an idempotency key.

use anyhow::{Context, Result};
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::Layout;
use daemon_clients::agent_protocol::{AgentRequest, ask_host};
use serde::{Deserialize, Serialize};
use supervision::Process;

/// `HOST/TOKEN`, where the token identifies a process on that host. A single host writes the token alone.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner(String);

impl Owner {
    pub(crate) fn this_process(home: &Layout) -> Result<Owner> {
        let own = Process::of(std::process::id()).context("find the own process")?;
        let host = Hosts::load(home)?.map_or(String::new(), |hosts| hosts.own + "/");
        Ok(Owner(host + &own.token(home.directory())?))
    }

    /// Whether the process has exited on this host, or runs on a host that `is_lost`.
    pub(super) fn is_gone(&self, home: &Layout, is_lost: &dyn Fn(&str) -> bool) -> Result<bool> {
        let (host, token) = self.parts();
        Ok(match Hosts::load(home)?.is_none_or(|hosts| hosts.own == host) {
            true => Process::from_token(token, home.directory()).is_none(),
            false => is_lost(host),
        })
    }

    /// Whether the process is known to run. The agent of its host is asked if that is another one.
    pub(crate) fn is_alive(&self, home: &Layout) -> Result<bool> {
        let is_unconfirmed = |host: &str| {
            let token = self.parts().1.to_owned();
            !matches!(ask_host(home, host, AgentRequest::FindProcess { token }), Ok(true))
        };
        Ok(!self.is_gone(home, &is_unconfirmed)?)
    }

    fn parts(&self) -> (&str, &str) {
        self.0.split_once('/').unwrap_or((FIRST_HOST, &self.0))
    }
}
