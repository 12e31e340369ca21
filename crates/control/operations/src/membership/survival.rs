//! Which losses of hosts a cluster survives. Besides its volume, it needs the metadata store, an instance and an endpoint.

use std::collections::{BTreeMap, BTreeSet};

use control_api::membership::{HostRole, ListedHost};
use control_api::status::{FaultTolerance, Loss};
use control_api::word;
use volume::tolerance::Tolerance;

/// The hosts that have a vote in the metadata store, and whether each can cast it.
pub(crate) type Voters = BTreeMap<String, bool>;

/// Combines what the volume survives with what the hosts provide. A single directory has no `hosts`.
pub(crate) fn assess(storage: Tolerance, hosts: &[ListedHost], voters: &Voters) -> FaultTolerance {
    let weakness = |together: fn(&ListedHost, &ListedHost) -> bool| {
        hosts.iter().find_map(|host| {
            let lack = lack_without(hosts, voters, |other| together(host, other))?;
            Some(format!("without {}, {lack}", host.name))
        })
    };
    let (Tolerance { writes, data, .. }, of_host) = (storage, weakness(|one, other| one.name == other.name));
    let any_host = writes.any_host && of_host.is_none();
    let any_zone = writes.any_zone && weakness(|one, other| one.zone == other.zone).is_none();
    let summary = match of_host {
        _ if hosts.len() < 2 => "none for the loss of this host, which has all segments".to_owned(),
        _ if !data.any_host => "the loss of one host can lose data".to_owned(),
        _ if !writes.any_host => "the loss of one host can stop commits, but loses no data".to_owned(),
        Some(weakness) => format!("the loss of one host loses no data, but {weakness}"),
        None if !any_zone || hosts.len() == zones_count(hosts) => "survives the loss of any one host".to_owned(),
        None if !data.zone_and_host => "survives the loss of any one host or zone".to_owned(),
        None => "survives the loss of any one host or zone, and loses no data with a zone and one more host".to_owned(),
    };
    let survived = |losses: &[(Loss, bool)]| {
        losses
            .iter()
            .filter(|(_, is_survived)| *is_survived)
            .map(|(loss, _)| *loss)
            .collect()
    };
    FaultTolerance {
        summary,
        service: survived(&[(Loss::Host, any_host), (Loss::Zone, any_zone)]),
        data: survived(&[
            (Loss::Disk, data.any_disk),
            (Loss::ThreeDisks, data.any_three_disks),
            (Loss::Host, data.any_host),
            (Loss::Zone, data.any_zone),
            (Loss::ZoneAndHost, data.zone_and_host),
        ]),
        moving: storage.has_pending_moves,
    }
}

/// Such as "3 hosts in 3 zones; survives the loss of any one host".
pub(crate) fn summary(hosts: &[ListedHost], tolerance: Option<&FaultTolerance>) -> Option<String> {
    let (count, zones) = (hosts.len(), zones_count(hosts));
    let mut parts = vec![format!(
        "{count} hosts in {zones} zone{}",
        if zones == 1 { "" } else { "s" }
    )];
    parts.extend(tolerance.map(|tolerance| tolerance.summary.clone()));
    parts.extend(
        tolerance
            .filter(|tolerance| tolerance.moving)
            .map(|_| "segments are moving".to_owned()),
    );
    (1 < count).then(|| parts.join("; "))
}

/// What is missing, apart from segments, once these hosts are lost.
pub(super) fn lack_without(
    hosts: &[ListedHost],
    voters: &Voters,
    is_lost: impl Fn(&ListedHost) -> bool,
) -> Option<String> {
    let remaining = || hosts.iter().filter(|host| host.reachable && !is_lost(host));
    let votes = remaining().filter(|host| voters.get(&host.name) == Some(&true)).count();
    if 2 * votes <= voters.len() {
        return Some("the metadata store has no majority".to_owned());
    }
    let is_missing = |role: &HostRole| !remaining().any(|host| !host.draining && host.roles.contains(role));
    let missing = [HostRole::Compute, HostRole::Endpoint].into_iter().find(is_missing)?;
    Some(format!("no available host has the role {}", word(&missing)))
}

fn zones_count(hosts: &[ListedHost]) -> usize {
    BTreeSet::from_iter(hosts.iter().map(|host| &host.zone)).len()
}

#[cfg(test)]
mod tests {
    use volume::tolerance::Survives;

    use super::*;

    /// The summary of three hosts with well spread segments, after a change.
    fn after(change: impl FnOnce(&mut Vec<ListedHost>, &mut Voters)) -> String {
        let host = |zone: &str| ListedHost {
            name: zone.to_uppercase(),
            zone: zone.to_owned(),
            roles: HostRole::ALL.into(),
            reachable: true,
            ..ListedHost::default()
        };
        let mut hosts = ["a", "b", "c"].map(host).to_vec();
        let mut voters = hosts.iter().map(|host| (host.name.clone(), true)).collect();
        change(&mut hosts, &mut voters);
        let data = Survives {
            now: true,
            any_disk: true,
            any_host: true,
            any_zone: true,
            zone_and_host: false,
            any_three_disks: false,
        };
        let storage = Tolerance {
            writes: data,
            data,
            has_pending_moves: false,
        };
        summary(&hosts, Some(&assess(storage, &hosts, &voters))).unwrap()
    }

    #[test]
    fn spread_segments_are_not_enough() {
        assert_eq!(
            after(|_, _| {}),
            "3 hosts in 3 zones; survives the loss of any one host"
        );
        for summary in [
            after(|_, voters| voters.retain(|name, _| name == "A")),
            after(|_, voters| voters.extend([("C".to_owned(), false)])),
            after(|hosts, _| hosts[2].reachable = false),
        ] {
            assert!(
                summary.ends_with("without A, the metadata store has no majority"),
                "{summary}"
            );
        }
        let summary = after(|hosts, _| (hosts[0].roles, hosts[2].draining) = ([HostRole::Storage].into(), true));
        assert!(
            summary.ends_with("without B, no available host has the role compute"),
            "{summary}"
        );
    }
}
