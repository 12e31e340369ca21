//! Decides the next step of a rolling upgrade, or of its rollback.
//!
//! Invariants:
//! - The decision depends only on what the hosts run now, so an interrupted upgrade continues where it stopped.
//! - An upgrade takes a step only while every host answers and every daemon is ready.
//! - No daemon is restarted before its host has the wanted program.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What one host runs.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Host {
    /// Its name.
    pub name: String,
    /// Its agent does not run the wanted program.
    pub is_outdated: bool,
    /// The daemons that are meant to run.
    pub daemons: Vec<Daemon>,
}

/// One daemon of a host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Daemon {
    /// Which daemon it is.
    pub id: DaemonId,
    /// What it does.
    pub role: Role,
    /// Its process does not run the wanted program.
    pub is_outdated: bool,
    /// The program of its database server was replaced after the server started.
    pub is_engine_outdated: bool,
    /// It is a writer with rows that a failover would lose.
    #[serde(default)]
    pub has_unlogged_rows: bool,
    /// Whether it works.
    pub condition: Condition,
}

/// Identifies a daemon among those of all hosts and clusters.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DaemonId {
    /// Its host.
    pub host: String,
    /// `None` for the daemons of the host and of the first cluster.
    pub cluster: Option<String>,
    /// Its name.
    pub name: String,
}

/// The roles of daemons, in the order of an upgrade.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each is named after its daemon")]
pub enum Role {
    Gateway,
    Control,
    Storage,
    Reader,
    Writer,
    Backup,
    Proxy,
    Api,
}

/// Whether a daemon works.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Condition {
    /// It serves requests.
    Ready,
    /// It may become ready by itself.
    Starting,
    /// It needs help, for this reason.
    Failed(String),
}

/// Which program is wanted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Direction {
    /// The new program, and the installed version of the engine.
    Upgrade,
    /// The program from before the upgrade. The engine's previous version is no longer installed.
    Rollback,
}

/// One change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Installs the wanted program in this host's directory, and replaces the agent.
    Install(String),
    /// Restarts a daemon gracefully.
    Restart(DaemonId, Role),
    /// Promotes a reader in the place of this writer.
    HandOver(DaemonId),
}

/// What to do now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Next {
    /// Take this step.
    Step(Step),
    /// Observe again, for this reason.
    Wait(String),
    /// Stop, for this reason.
    Fail(String),
    /// Everything runs the wanted programs.
    Done,
}

/// The remaining steps. The first host should be the caller's, where a build that breaks the connections between hosts can
/// still be rolled back.
pub fn steps(hosts: &[Host], direction: Direction) -> Vec<Step> {
    let (mut steps, mut later) = (Vec::new(), Vec::new());
    let is_due =
        |daemon: &&Daemon| daemon.is_outdated || (daemon.is_engine_outdated && direction == Direction::Upgrade);
    for host in hosts {
        steps.extend(host.is_outdated.then(|| Step::Install(host.name.clone())));
        let mut due = Vec::from_iter(host.daemons.iter().filter(is_due));
        due.sort_by_key(|daemon| daemon.role);
        later.extend(due.split_off(due.partition_point(|daemon| daemon.role < Role::Storage)));
        steps.extend(due.into_iter().map(restart));
    }
    later.sort_by_key(|daemon| daemon.role);
    let has_successor = |writer: &Daemon| {
        let mut readers = daemons(hosts).filter(|daemon| daemon.role == Role::Reader);
        readers.any(|reader| reader.id.cluster == writer.id.cluster && reader.condition == Condition::Ready)
    };
    steps.extend(later.into_iter().map(|daemon| match daemon.role {
        Role::Writer if has_successor(daemon) && !daemon.has_unlogged_rows => Step::HandOver(daemon.id.clone()),
        _ => restart(daemon),
    }));
    steps
}

/// Decides from the hosts that have answered. `silence` says why another host has not.
pub fn next(hosts: &[Host], silence: Option<&str>, direction: Direction) -> Next {
    if direction == Direction::Rollback
        && let Some(step) = repair(hosts)
    {
        return Next::Step(step);
    }
    let mut obstacle = silence.map(str::to_owned);
    for Daemon {
        id, role, condition, ..
    } in daemons(hosts)
    {
        match (condition, direction) {
            (Condition::Ready, _) => {}
            (Condition::Failed(reason), Direction::Upgrade) => {
                return Next::Fail(format!("{id} is not ready: {reason}"));
            }
            // The engine's new version may be the cause, and the other daemons do not depend on a reader.
            (Condition::Failed(_), Direction::Rollback) if *role == Role::Reader => {}
            _ => obstacle = obstacle.or_else(|| Some(format!("{id} is not ready"))),
        }
    }
    match obstacle {
        Some(reason) => Next::Wait(reason),
        None => steps(hosts, direction)
            .into_iter()
            .next()
            .map_or(Next::Done, Next::Step),
    }
}

/// A step of a rollback that must not wait for a healthy cluster, because it may be what restores the health.
fn repair(hosts: &[Host]) -> Option<Step> {
    if let Some(host) = hosts.iter().find(|host| host.is_outdated) {
        return Some(Step::Install(host.name.clone()));
    }
    let is_suspect = |daemon: &&Daemon| daemon.role == Role::Gateway || daemon.condition != Condition::Ready;
    let suspects = daemons(hosts).filter(|daemon| daemon.is_outdated).filter(is_suspect);
    suspects.min_by_key(|daemon| daemon.role).map(restart)
}

fn daemons(hosts: &[Host]) -> impl Iterator<Item = &Daemon> {
    hosts.iter().flat_map(|host| &host.daemons)
}

fn restart(daemon: &Daemon) -> Step {
    Step::Restart(daemon.id.clone(), daemon.role)
}

impl fmt::Display for DaemonId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.cluster {
            Some(cluster) => write!(f, "{} of {cluster} on {}", self.name, self.host),
            None => write!(f, "{} on {}", self.name, self.host),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Install(host) => write!(f, "replace the agent on {host}"),
            Step::Restart(daemon, _) => write!(f, "restart {daemon}"),
            Step::HandOver(writer) => write!(f, "fail over from {writer}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Direction::{Rollback, Upgrade};
    use super::Role::*;
    use super::*;

    fn host(name: &str, is_outdated: bool, roles: &[Role]) -> Host {
        let daemon = |role: &Role| Daemon {
            id: DaemonId {
                host: name.to_owned(),
                cluster: None,
                name: format!("{role:?}"),
            },
            role: *role,
            is_outdated: true,
            is_engine_outdated: false,
            has_unlogged_rows: false,
            condition: Condition::Ready,
        };
        Host {
            name: name.to_owned(),
            is_outdated,
            daemons: roles.iter().map(daemon).collect(),
        }
    }

    fn described(hosts: &[Host], direction: Direction) -> String {
        Vec::from_iter(steps(hosts, direction).iter().map(Step::to_string)).join(", ")
    }

    #[test]
    fn the_control_plane_comes_first_and_the_proxies_last() {
        let hosts = [
            host("b", true, &[Proxy, Writer, Storage, Control, Gateway]),
            host("a", true, &[Reader, Storage, Gateway]),
        ];
        assert_eq!(
            described(&hosts, Upgrade),
            "replace the agent on b, restart Gateway on b, restart Control on b, replace the agent on a, restart Gateway on a, \
             restart Storage on b, restart Storage on a, restart Reader on a, fail over from Writer on b, restart Proxy on b"
        );
    }

    #[test]
    fn a_writer_without_a_reader_of_its_own_cluster_restarts() {
        let mut hosts = [host("a", false, &[Writer, Reader])];
        hosts[0].daemons[1].id.cluster = Some("clone".to_owned());
        assert_eq!(
            described(&hosts, Upgrade),
            "restart Reader of clone on a, restart Writer on a"
        );
    }

    #[test]
    fn a_writer_with_unlogged_rows_restarts_and_keeps_them() {
        let mut hosts = [host("a", false, &[Writer, Reader])];
        hosts[0].daemons[0].has_unlogged_rows = true;
        assert_eq!(described(&hosts, Upgrade), "restart Reader on a, restart Writer on a");
    }

    #[test]
    fn a_new_engine_restarts_only_instances_and_is_not_rolled_back() {
        let mut hosts = [host("a", false, &[Storage, Writer, Reader])];
        for daemon in &mut hosts[0].daemons {
            (daemon.is_outdated, daemon.is_engine_outdated) = (false, daemon.role != Storage);
        }
        assert_eq!(
            described(&hosts, Upgrade),
            "restart Reader on a, fail over from Writer on a"
        );
        hosts[0].daemons[2].condition = Condition::Failed("it crashes".to_owned());
        assert_eq!(next(&hosts, None, Rollback), Next::Done);
    }

    #[test]
    fn an_upgrade_waits_for_every_host_and_daemon_and_stops_at_a_failure() {
        let mut hosts = [host("a", false, &[Storage, Proxy])];
        assert!(matches!(next(&hosts, None, Upgrade), Next::Step(_)));
        assert!(matches!(next(&hosts, Some("b is silent"), Upgrade), Next::Wait(_)));
        hosts[0].daemons[0].condition = Condition::Starting;
        assert!(matches!(next(&hosts, None, Upgrade), Next::Wait(_)));
        hosts[0].daemons[1].condition = Condition::Failed("it crashes".to_owned());
        assert!(matches!(next(&hosts, None, Upgrade), Next::Fail(_)));
    }

    #[test]
    fn a_rollback_repairs_before_it_restarts_what_works() {
        let mut hosts = [host("a", true, &[Storage, Reader, Gateway])];
        hosts[0].daemons[1].condition = Condition::Starting;
        let decide = |hosts: &[Host]| next(hosts, Some("b is silent"), Rollback);
        assert_eq!(decide(&hosts), Next::Step(Step::Install("a".to_owned())));
        hosts[0].is_outdated = false;
        for index in [2, 1] {
            assert_eq!(decide(&hosts), Next::Step(restart(&hosts[0].daemons[index])));
            hosts[0].daemons[index].is_outdated = false;
        }
        assert!(matches!(decide(&hosts), Next::Wait(_)));
    }
}
