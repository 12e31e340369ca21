//! What an operator can do about a cluster that is not healthy.
//!
//! Invariant: a hint names a command only if the daemons and the quorums that the command needs are available.

use control_api::instances::State;
use control_api::status::{HealthState, Instance, Quorum, Role, Status, Storage};

pub(super) fn of(status: &Status, state: HealthState) -> Vec<String> {
    let cluster = status.clusters.iter().find(|one| Some(&one.id) == status.id.as_ref());
    let name = cluster.map_or("main", |cluster| &cluster.name);
    // The option that makes a command apply to this cluster.
    let option = &match name {
        "main" => String::new(),
        _ => format!(" --cluster {name}"),
    };
    match state {
        HealthState::Healthy => Vec::new(),
        _ if status.is_down() => vec!["`borealis up` starts it".to_owned()],
        // Every other command needs the agent.
        _ if !status.agent.running => vec!["`borealis up` starts the agent".to_owned()],
        HealthState::Stopped => vec![format!("`borealis cluster start {name}` starts it")],
        _ => [of_hosts(status), of_daemons(status, option), of_volume(status, option)].concat(),
    }
}

fn of_hosts(status: &Status) -> Vec<String> {
    let (present, absent): (Vec<_>, Vec<_>) = status.hosts.iter().partition(|host| host.answers());
    let mut hints = Vec::new();
    if let Some(first) = absent.first() {
        let names = Vec::from_iter(absent.iter().map(|host| host.name.as_str())).join(" and ");
        let has_data = status.volume.iter().all(|volume| volume.quorum.read == Quorum::Ok);
        let last_resort = match (has_data, status.control.state == State::Available, &status.backup) {
            (true, true, _) => format!("run `borealis host remove {}`", first.name),
            (true, false, _) => "run `borealis metadata recover`".to_owned(),
            (false, _, Some(backup)) => format!("run `borealis up --restore {}` in a new directory", backup.url),
            (false, _, None) => "too few segments are left to recover the volume".to_owned(),
        };
        hints.push(format!(
            "run `borealis up` on {names}, or repair the network; after a permanent loss, {last_resort}"
        ));
    }
    for host in present.iter().filter(|host| host.disk_error.is_some()) {
        hints.push(format!(
            "free space on the disk of {}, or repair it and reboot that host",
            host.name
        ));
    }
    for host in present
        .iter()
        .filter(|host| status.metadata_hosts.get(&host.name) == Some(&false))
    {
        hints.push(format!(
            "`borealis logs etcd` on {} shows why its member is not available",
            host.name
        ));
    }
    if absent.is_empty() && present.iter().any(|host| !host.cannot_reach.is_empty()) {
        hints.push("`borealis doctor` names the addresses that have to be reachable".to_owned());
    }
    hints
}

fn of_daemons(status: &Status, option: &str) -> Vec<String> {
    let nodes = status
        .storage
        .iter()
        .filter(|node| status.has_reachable_host(node.host.as_deref()));
    let is_expected = |one: &&Instance| one.role.is_some() && status.has_reachable_host(one.host.as_deref());
    let instances = status.instances.iter().filter(is_expected);
    // An operator may stop the API process permanently.
    let api = Some(status.api.state).filter(|state| *state != State::Stopped);
    let hints = (of_daemon("control", status.control.state, &None, "").into_iter())
        .chain(nodes.filter_map(|node| of_node(status, node)))
        .chain(instances.filter_map(|instance| of_instance(status, instance, option)))
        .chain(
            status
                .proxy
                .iter()
                .filter_map(|proxy| of_daemon("proxy", proxy.state, &None, option)),
        )
        .chain(api.and_then(|state| of_daemon("api", state, &None, "")));
    hints.collect()
}

fn of_daemon(name: &str, state: State, host: &Option<String>, option: &str) -> Option<String> {
    let place = host.as_ref().map(|host| format!(" on {host}")).unwrap_or_default();
    match state {
        State::Stopped => Some(format!("`borealis start {name}{option}` starts {name}")),
        State::Paused => Some(format!("`borealis start {name}{option}` resumes {name}")),
        State::Failed => Some(format!("`borealis logs {name}{option}`{place} shows why {name} fails")),
        _ => None,
    }
}

fn of_node(status: &Status, node: &Storage) -> Option<String> {
    let (name, is_beyond_repair) = (&node.name, node.damaged == Some(true) && node.repairing != Some(true));
    if node.stopped_because.is_some() && status.encryption.waiting_for.is_none() {
        Some(format!("free space on the disk of {name}, or repair that disk"))
    } else if (is_beyond_repair || Some(0) < node.lost) && can_change_volume(status) {
        Some(format!("`borealis storage replace {name}` rebuilds its segments"))
    } else {
        of_daemon(name, node.state, &node.host, "")
    }
}

fn of_instance(status: &Status, instance: &Instance, option: &str) -> Option<String> {
    let has_quorum = status.volume.iter().all(|volume| volume.quorum.write == Quorum::Ok);
    let is_stalled = instance.role == Some(Role::Writer) && instance.stalled_ms.is_some();
    match instance.state {
        State::Starting if instance.failure.is_some() => {
            of_daemon(&instance.name, State::Failed, &instance.host, option)
        }
        State::Available if is_stalled && has_quorum && can_change_volume(status) => {
            Some(format!("`borealis failover{option}` replaces the writer"))
        }
        state => of_daemon(&instance.name, state, &instance.host, option),
    }
}

fn can_change_volume(status: &Status) -> bool {
    status.control.state == State::Available && status.volume.iter().all(|volume| volume.quorum.read == Quorum::Ok)
}

fn of_volume(status: &Status, option: &str) -> Vec<String> {
    let mut hints = Vec::new();
    let space = match status.control.state {
        State::Available => {
            "; `borealis storage list` shows which are full, and `borealis storage` what takes the space"
        }
        _ => "",
    };
    if let Some(volume) = &status.volume
        && (volume.is_full == Some(true) || volume.is_retention_reduced == Some(true))
    {
        hints.push(format!("drop or truncate a table, or enlarge the disks{space}"));
    }
    match status.backup.as_ref().map(|backup| &backup.archive) {
        Some(None) => hints.push(format!(
            "`borealis start backup{option}` starts the backup process if it was stopped"
        )),
        Some(Some(report)) if !report.troubles.is_empty() => {
            hints.push(format!("`borealis backup{option}` shows why the backup fails"));
        }
        _ => {}
    }
    hints
}

#[cfg(test)]
mod tests {
    use control_api::membership::ListedHost;
    use control_api::status::Volume;

    use super::*;

    #[test]
    fn the_remedy_for_a_lost_host_follows_what_is_left() {
        let remedy = |control, read| {
            let mut status = Status {
                hosts: vec![ListedHost {
                    name: "host-2".to_owned(),
                    ..ListedHost::default()
                }],
                storage: vec![Storage {
                    host: Some("host-2".to_owned()),
                    ..Storage::default()
                }],
                ..Status::default()
            };
            (status.agent.running, status.control.state) = (true, control);
            status.volume.insert(Volume::default()).quorum.read = read;
            let [hint] = &of(&status, HealthState::Degraded)[..] else {
                panic!("no node of an unreachable host can be started")
            };
            hint.split_once("after a permanent loss, ")
                .map(|(_, rest)| rest.to_owned())
        };
        let host_remove = remedy(State::Available, Quorum::Ok);
        assert_eq!(host_remove.as_deref(), Some("run `borealis host remove host-2`"));
        let recover = remedy(State::Starting, Quorum::Ok);
        assert_eq!(recover.as_deref(), Some("run `borealis metadata recover`"));
        assert!(remedy(State::Starting, Quorum::Lost).is_some_and(|text| !text.contains('`')));
    }
}
