//! The membership planner, run until it has nothing left to do.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::replication::membership::{
    Candidate, LEARNER_TIMEOUT, LOST_TIMEOUT, Step, VOTER_TIMEOUT, is_ready_for_etcd, plan,
};
use crate::report::Member;

type Hosts = BTreeMap<String, Candidate>;

/// A host's name is its zone and a digit. Read as a hexadecimal number, it is also its member's ID.
fn id(name: &str) -> u64 {
    u64::from_str_radix(name, 16).unwrap()
}

fn hosts(names: &str) -> Hosts {
    let host = |name: &str| Candidate {
        zone: name[..1].to_owned(),
        is_draining: false,
        is_able: true,
        member: Some(id(name)),
        absence: None,
        attempts_count: 0,
    };
    names.split(' ').map(|name| (name.to_owned(), host(name))).collect()
}

fn with(mut hosts: Hosts, name: &str, change: impl FnOnce(&mut Candidate)) -> Hosts {
    change(hosts.get_mut(name).unwrap());
    hosts
}

fn silent(absence: Duration) -> impl FnOnce(&mut Candidate) {
    move |host| (host.is_able, host.member, host.absence) = (false, None, Some(absence))
}

/// The first member is the leader, and a question mark denotes a learner.
#[track_caller]
fn check(mut hosts: Hosts, members: &str, expected: &str) {
    let member = |name: &str| Member {
        id: id(&name[..2]),
        host: name[..2].to_owned(),
        is_voter: !name.ends_with('?'),
        has_started: true,
    };
    let mut members = Vec::from_iter(members.split(' ').map(member));
    let (mut leader, mut steps) = (members[0].id, Vec::new());
    while let Some(step) = plan(&hosts, &members, leader).filter(|_| steps.len() < 10) {
        steps.push(match step {
            Step::AddLearner(name) => {
                members.push(member(&format!("{name}?")));
                hosts = with(hosts, &name, |host| {
                    (host.member, host.absence) = (Some(id(&name)), None)
                });
                format!("add {name}")
            }
            Step::Promote(id) => {
                members.iter_mut().for_each(|member| member.is_voter |= member.id == id);
                format!("promote {id:x}")
            }
            Step::Remove(id) => {
                members.retain(|member| member.id != id);
                format!("remove {id:x}")
            }
            Step::TransferLeadership(id) => {
                leader = id;
                "transfer".to_owned()
            }
        });
    }
    assert_eq!(steps.join(", "), expected);
}

#[test]
fn etcd_needs_an_able_host_in_each_zone() {
    assert!(is_ready_for_etcd(&hosts("a1 b1 c1")));
    assert!(!is_ready_for_etcd(&hosts("a1 a2 b1 b2")));
    assert!(!is_ready_for_etcd(&with(hosts("a1 b1 c1"), "c1", |host| host
        .is_able =
        false)));
}

#[test]
fn each_zone_gets_one_voter() {
    check(hosts("a1 a2 b1 b2 c1"), "a2", "add b1, promote b1, add c1, promote c1");
    check(hosts("a1 a2 b1 c1"), "a1 a2 b1", "add c1, promote c1, remove a2");
}

#[test]
fn a_draining_host_leaves_after_its_replacement_votes() {
    let draining = |names| with(hosts(names), "a1", |host| host.is_draining = true);
    check(
        draining("a1 a2 b1 c1"),
        "a1 b1 c1",
        "add a2, promote a2, transfer, remove a1",
    );
    check(draining("a1 b1 c1"), "b1 a1 c1", "remove a1");
    check(with(draining("a1 b1 c1"), "c1", silent(LOST_TIMEOUT)), "b1 a1 c1", "");
    check(draining("a1"), "a1", "");
}

#[test]
fn a_silent_voter_is_replaced_only_after_a_long_absence_or_its_removal() {
    let replaced = "remove c1, add c2, promote c2";
    check(
        with(hosts("a1 b1 c1 c2"), "c1", silent(VOTER_TIMEOUT / 2)),
        "a1 b1 c1",
        "",
    );
    check(
        with(hosts("a1 b1 c1 c2"), "c1", silent(VOTER_TIMEOUT)),
        "a1 b1 c1",
        replaced,
    );
    check(with(hosts("a1 b1 c1"), "c1", silent(VOTER_TIMEOUT)), "a1 b1 c1", "");
    check(hosts("a1 b1 c2"), "a1 b1 c1", replaced);
    check(hosts("a1 b1 b2"), "a1 b1 c1", "remove c1, add b2, promote b2");
}

#[test]
fn a_member_without_its_data_is_added_again() {
    let lost = with(hosts("a1 b1 c1"), "c1", |host| {
        (host.member, host.absence) = (None, Some(LOST_TIMEOUT))
    });
    check(lost, "a1 b1 c1", "remove c1, add c1, promote c1");
}

#[test]
fn a_learner_that_never_starts_makes_room() {
    let stuck = |absence| {
        with(hosts("a1 b1 b2 c1"), "b1", |host| {
            (host.absence, host.attempts_count) = (Some(absence), 1)
        })
    };
    check(stuck(LOST_TIMEOUT), "a1 c1 b1?", "");
    check(stuck(LEARNER_TIMEOUT), "a1 c1 b1?", "remove b1, add b2, promote b2");
}
