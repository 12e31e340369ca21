//! The rolling upgrade: it observes all hosts, takes the step that [`planner::upgrade`] chooses, and repeats.
//!
//! Invariant: the only record of an upgrade is the previous program in each host's directory. Any host can continue it.

pub mod local;

use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::maintenance;
use cluster_records::hosts::{FIRST_HOST, Hosts};
use cluster_records::layout::{Cluster, Layout};
use cluster_records::upgrade::{Program, UpgradeRequest};
use control_api::hosts::{Upgrade, Upgraded};
use control_api::instances::State;
use control_api::status::GetStatus;
use control_api::{Error, ErrorCode, Plan, error, fail, require, word};
use daemon_clients::agent_protocol::{AgentRequest, ask, ask_host};
use daemon_clients::daemon;
use daemon_clients::wait::Wait;
use planner::upgrade::{self, DaemonId, Direction, Host, Next, Role, Step};
use serde::de::IgnoredAny;

use crate::context::{Change, Context, Query, block_on};
use crate::instances::waiting::PROXY_DELAY;
use local::Inventory;

/// How long the daemons may take to become ready after a step.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// How long they may take before the first step.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new proxy needs to collect its sessions and to find the other proxies.
const PROXY_REJOIN_DELAY: Duration = Duration::from_secs(2);
const OFFLINE_HINT: &str = "upgrade with an outage: run `borealis down` on every host, and then `borealis up`";

/// One run of the operation.
struct Rollout<'a> {
    context: &'a Context<'a>,
    /// The names of all hosts, beginning with this one.
    hosts: Vec<String>,
    program: Program,
}

impl Change for Upgrade {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let steps = Rollout::new(context)?.check()?;
        if steps.is_empty() {
            return Ok(Plan::new("change nothing, because every daemon is up to date"));
        }
        let lines = Vec::from_iter(steps.iter().map(Step::to_string)).join("\n  ");
        let plan = Plan::new(format!("upgrade in this order:\n  {lines}"));
        Ok(match steps.iter().any(|step| matches!(step, Step::HandOver(_))) {
            true => plan.with_consequence("A failover rolls back long transactions."),
            false => plan,
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<Upgraded> {
        let rollout = Rollout::new(context)?;
        let _lock = local::try_lock(context.home)?.ok_or_else(|| already_running("this host"))?;
        rollout.check().context("nothing was upgraded")?;
        let steps = rollout.upgrade().map_err(|error| rollout.roll_back(error.into()))?;
        rollout
            .finish()
            .context("every daemon is upgraded, but the previous program was not deleted")?;
        Ok(Upgraded {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            checksum: rollout.program.checksum,
            steps: steps.iter().map(Step::to_string).collect(),
        })
    }
}

impl<'a> Rollout<'a> {
    fn new(context: &'a Context<'a>) -> Result<Rollout<'a>> {
        require!(context.cluster.is_none(), InvalidArgument, "an upgrade applies to all clusters"; "leave out --cluster");
        Cluster::load(context.home)?;
        daemon::list(context.home)?;
        super::start::installation::require_libraries(context.home, context.libraries)?;
        let hosts = match Hosts::load(context.home)? {
            Some(hosts) => [&hosts.own]
                .into_iter()
                .chain(hosts.others().map(|(name, _)| name))
                .cloned()
                .collect(),
            None => vec![FIRST_HOST.to_owned()],
        };
        let own = local::executable(std::process::id());
        let program = Program {
            path: std::env::current_exe().context("the program's own path")?,
            size_bytes: own.metadata()?.len(),
            checksum: local::checksum(&own)?,
        };
        Ok(Rollout {
            context,
            hosts,
            program,
        })
    }

    fn ask(&self, host: &str, request: UpgradeRequest) -> Result<Inventory> {
        ask_host(self.context.home, host, AgentRequest::Upgrade { request }).with_context(|| host.to_owned())
    }

    /// The local agent reads the program through this process if its user is not allowed into the program's folder.
    fn program_for(&self, host: &str) -> Program {
        let mut program = self.program.clone();
        if host == self.hosts[0] && !program.path.exists() {
            program.path = local::executable(std::process::id());
        }
        program
    }

    fn layout_of(&self, daemon: &DaemonId) -> Result<Layout> {
        let home = self.context.home;
        daemon
            .cluster
            .as_ref()
            .map_or_else(|| Ok(home.clone()), |name| home.named(name))
    }

    /// Refuses an upgrade that cannot succeed, and otherwise returns its steps.
    fn check(&self) -> Result<Vec<Step>> {
        let (mut hosts, mut is_unfinished) = (Vec::new(), false);
        for name in &self.hosts {
            let inventory = self.ask(name, UpgradeRequest::Check(self.program_for(name)))?;
            if inventory.is_locked && (*name != self.hosts[0] || self.context.is_dry_run) {
                return Err(already_running(name).into());
            }
            if let Some(conflict) = local::compatibility().conflict(&inventory.compatibility) {
                fail!(Unsupported, "this program cannot run beside the one on {name}: {conflict}"; "{OFFLINE_HINT}");
            }
            is_unfinished |= inventory.is_unfinished;
            hosts.push(inventory.host);
        }
        // An interrupted upgrade may have left a daemon broken, which only its continuation or rollback repairs.
        if !is_unfinished {
            self.require_health()?;
            self.check_settings(&hosts)?;
        }
        Ok(upgrade::steps(&hosts, Direction::Upgrade))
    }

    fn require_health(&self) -> Result<()> {
        let wait = Wait::up_to(CHECK_TIMEOUT).with_costly_probes();
        loop {
            let obstacle = match self.observe(Direction::Upgrade).0 {
                Next::Fail(reason) => return Err(unhealthy(&reason).into()),
                Next::Wait(reason) => Some(reason),
                Next::Step(_) | Next::Done => self.lagging_node()?,
            };
            match obstacle {
                None => return Ok(()),
                Some(reason) if !wait.pause() => return Err(unhealthy(&reason).into()),
                Some(_) => {}
            }
        }
    }

    /// Lets the installed version of the engine read the settings of every instance.
    fn check_settings(&self, hosts: &[Host]) -> Result<()> {
        let daemons = hosts.iter().flat_map(|host| &host.daemons);
        for instance in daemons.filter(|daemon| matches!(daemon.role, Role::Reader | Role::Writer)) {
            let (layout, id) = (self.layout_of(&instance.id)?, &instance.id);
            if Cluster::load(&layout)?.serves() {
                let checked = block_on(maintenance::ask::<()>(
                    &layout,
                    &id.name,
                    maintenance::Request::CheckSettings,
                ));
                checked.with_context(|| format!("{id} would not start again"))?;
            }
        }
        Ok(())
    }

    fn upgrade(&self) -> Result<Vec<Step>> {
        for host in &self.hosts {
            self.ask(host, UpgradeRequest::Stage(self.program_for(host)))?;
        }
        let steps = self.run(Direction::Upgrade)?;
        self.hosts.iter().try_for_each(|host| self.require_installed(host))?;
        Ok(steps)
    }

    fn finish(&self) -> Result<()> {
        self.hosts
            .iter()
            .try_for_each(|host| self.ask(host, UpgradeRequest::Finish).map(drop))
    }

    /// Returns the error that the operation ends with.
    fn roll_back(&self, cause: Error) -> Error {
        let Error { code, message, .. } = cause;
        self.context.warn(format!("{message}; rolling back"));
        match self.run(Direction::Rollback).and_then(|_| self.finish()).map_err(Error::from) {
            Ok(()) => Error::new(code, format!("the upgrade failed and was rolled back: {message}")).with_hint(
                "`borealis logs NAME` on the daemon's host shows why; reinstall the previous packages before the next `borealis up`",
            ),
            Err(error) => error!(OutcomeUnknown, "the upgrade failed: {message}; the rollback is incomplete: {}", error.message;
                "repair what `borealis status` shows, and run `borealis upgrade` with the program that should stay"),
        }
    }

    /// The planner's decision, and the number of remaining steps.
    fn observe(&self, direction: Direction) -> (Next, usize) {
        let request = match direction {
            Direction::Upgrade => UpgradeRequest::Inspect,
            // A host that was silent learns of the rollback as soon as it answers.
            Direction::Rollback => UpgradeRequest::StagePrevious,
        };
        let (mut hosts, mut silence) = (Vec::new(), None);
        for name in &self.hosts {
            match self.ask(name, request.clone()) {
                Ok(inventory) => hosts.push(inventory.host),
                Err(error) => silence = Some(Error::from(error).message),
            }
        }
        (
            upgrade::next(&hosts, silence.as_deref(), direction),
            upgrade::steps(&hosts, direction).len(),
        )
    }

    /// Takes steps until none is left, and returns them. A step that has succeeded is not taken again, so this ends.
    fn run(&self, direction: Direction) -> Result<Vec<Step>> {
        let (mut begun, mut succeeded) = (Vec::new(), Vec::new());
        let mut wait = Wait::up_to(STEP_TIMEOUT).with_costly_probes();
        loop {
            let obstacle = match self.observe(direction) {
                (Next::Done, _) => return Ok(begun),
                (Next::Fail(reason), _) => return Err(unhealthy(&reason).into()),
                (Next::Wait(reason), _) => reason,
                (Next::Step(step), _) if succeeded.contains(&step) => format!("the attempt to {step} had no effect"),
                (Next::Step(step), remaining) => {
                    if !begun.contains(&step) {
                        self.context
                            .step(format!("[{}/{}] {step}", begun.len() + 1, begun.len() + remaining));
                        begun.push(step.clone());
                        wait.note_progress();
                    }
                    match self
                        .take(&step, direction)
                        .with_context(|| step.to_string())
                        .map_err(Error::from)
                    {
                        Ok(()) => {
                            succeeded.push(step);
                            wait.note_progress();
                            continue;
                        }
                        // The restart of a gateway loses its own reply. The next observation shows whether a step took effect.
                        Err(error) if matches!(error.code, ErrorCode::Busy | ErrorCode::Unavailable) => error.message,
                        Err(error) => return Err(error.into()),
                    }
                }
            };
            require!(wait.pause(), Timeout, "{obstacle}");
        }
    }

    fn take(&self, step: &Step, direction: Direction) -> Result<()> {
        match step {
            Step::Install(host) => self.install(host, direction),
            Step::Restart(daemon, role) => {
                if matches!(role, Role::Storage | Role::Reader | Role::Writer) {
                    self.settle(direction)?;
                } else if *role == Role::Proxy && 1 < self.hosts.len() {
                    std::thread::sleep(PROXY_REJOIN_DELAY);
                }
                let name = daemon.name.clone();
                ask_host::<IgnoredAny>(&self.layout_of(daemon)?, &daemon.host, AgentRequest::Restart { name }).map(drop)
            }
            Step::HandOver(writer) => {
                self.settle(direction)?;
                ask::<IgnoredAny>(&self.layout_of(writer)?, AgentRequest::Failover { to: None }).map(drop)
            }
        }
    }

    /// Lets the endpoints notice the daemon that was restarted last, and requires the storage nodes to have caught up. A rollback
    /// relies on the agent's check of the write quorum instead, because the new program may be why a node lags.
    fn settle(&self, direction: Direction) -> Result<()> {
        std::thread::sleep(PROXY_DELAY);
        match direction {
            Direction::Upgrade => self
                .lagging_node()?
                .map_or(Ok(()), |reason| Err(unhealthy(&reason).into())),
            Direction::Rollback => Ok(()),
        }
    }

    /// Describes a storage node that is down, or behind the writer of any cluster.
    fn lagging_node(&self) -> Result<Option<String>> {
        for (layout, _) in self.context.home.clusters()? {
            let cluster = (!layout.is_home()).then(|| layout.name());
            let status = GetStatus.run(&Context {
                cluster,
                ..*self.context
            })?;
            if let Some(node) = status.storage.iter().find(|node| node.state != State::Available) {
                return Ok(Some(format!("the state of {} is {}", node.name, word(&node.state))));
            }
        }
        Ok(None)
    }

    /// A host goes back to the previous program by itself if the new agent fails, or if the previous `borealis up` runs there.
    fn require_installed(&self, host: &str) -> Result<()> {
        let inventory = self.ask(host, UpgradeRequest::Check(self.program_for(host)))?;
        require!(
            !inventory.host.is_outdated,
            InvalidState,
            "the new agent is not running on {host}"
        );
        Ok(())
    }

    fn install(&self, host: &str, direction: Direction) -> Result<()> {
        let (old, wait) = (
            self.ask(host, UpgradeRequest::Install)?,
            Wait::up_to(STEP_TIMEOUT).with_costly_probes(),
        );
        loop {
            let has_time = wait.pause();
            match self.ask(host, UpgradeRequest::Inspect) {
                Ok(new) if new.agent_pid != old.agent_pid && direction == Direction::Rollback => return Ok(()),
                Ok(new) if new.agent_pid != old.agent_pid => return self.require_installed(host),
                answer if !has_time => {
                    let timeout = error!(Timeout, "no new agent answers");
                    return answer.context(timeout.clone()).and(Err(timeout.into()));
                }
                _ => {}
            }
        }
    }
}

fn already_running(host: &str) -> Error {
    error!(Busy, "another upgrade is running on {host}"; "wait until it has ended")
}

fn unhealthy(reason: &str) -> Error {
    error!(Unavailable, "{reason}"; "`borealis status` shows what needs attention")
}
