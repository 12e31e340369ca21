//! Decides which hosts are members of etcd, without a clock, socket or file.
//!
//! Invariants:
//! - After every step, the connected voters are a majority.
//! - A member leaves only after its replacement votes, unless it is useless or no host can replace it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::report::Member;

/// The number of members, and of the zones that they need.
pub(crate) const MEMBERS_COUNT: usize = 3;
/// A voter that has been disconnected for this long is replaced. A restart of its host takes less.
pub(crate) const VOTER_TIMEOUT: Duration = Duration::from_secs(600);
/// The same for a learner, which keeps all others out because etcd allows only one.
pub(crate) const LEARNER_TIMEOUT: Duration = Duration::from_secs(60);
/// The same for a member whose host reports that it does not have its data.
pub(crate) const LOST_TIMEOUT: Duration = Duration::from_secs(10);

/// A host, as the planner sees it.
#[derive(Clone, Debug)]
pub(crate) struct Candidate {
    pub(crate) zone: String,
    pub(crate) is_draining: bool,
    /// It answers and has the etcd program.
    pub(crate) is_able: bool,
    /// The member whose data it has.
    pub(crate) member: Option<u64>,
    /// How long its member has been disconnected; `None` if it is connected or there is none.
    pub(crate) absence: Option<Duration>,
    /// How often it was added before. Other hosts get their turn if its member never starts.
    pub(crate) attempts_count: u32,
}

/// One change of the membership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    AddLearner(String),
    Promote(u64),
    Remove(u64),
    /// The leader is to be removed, which its successor does.
    TransferLeadership(u64),
}

/// Whether enough zones have a host for the store to move to etcd.
pub(crate) fn is_ready_for_etcd(hosts: &BTreeMap<String, Candidate>) -> bool {
    let able = hosts.values().filter(|host| host.is_able && !host.is_draining);
    MEMBERS_COUNT <= BTreeSet::from_iter(able.map(|host| &host.zone)).len()
}

/// The next step towards one voter in each zone.
pub(crate) fn plan(hosts: &BTreeMap<String, Candidate>, members: &[Member], leader: u64) -> Option<Step> {
    let wanted = choose(hosts, members);
    let is_wanted = |member: &Member| wanted.contains(&member.host.as_str());
    let is_connected = |member: &Member| hosts.get(&member.host).is_some_and(|host| host.absence.is_none());
    let remove = |leaving: &Member| {
        let others = || {
            members
                .iter()
                .filter(|member| member.is_voter && member.id != leaving.id)
        };
        let connected = Vec::from_iter(others().filter(|member| is_connected(member)));
        let successor = connected.iter().max_by_key(|member| is_wanted(member))?;
        (others().count() < 2 * connected.len()).then_some(match leaving.id == leader {
            true => Step::TransferLeadership(successor.id),
            false => Step::Remove(leaving.id),
        })
    };
    let newcomer = wanted
        .iter()
        .find(|host| members.iter().all(|member| member.host != **host));
    let is_useless = |member: &&Member| match hosts.get(&member.host) {
        None => true,
        // Without a replacement a failed voter stays, because it may return.
        Some(host) if has_failed(host, member) => {
            !member.is_voter || host.is_draining || is_wanted(member) || wanted.len() == MEMBERS_COUNT
        }
        Some(_) => !is_wanted(member) && (!member.is_voter || !is_connected(member)),
    };
    if let Some(step) = members.iter().filter(is_useless).find_map(remove) {
        return Some(step);
    }
    if let Some(learner) = members.iter().find(|member| !member.is_voter) {
        return is_connected(learner).then_some(Step::Promote(learner.id));
    }
    if let Some(host) = newcomer {
        return Some(Step::AddLearner((*host).to_owned()));
    }
    members
        .iter()
        .filter(|member| !is_wanted(member) && is_connected(member))
        .find_map(remove)
}

fn has_failed(host: &Candidate, member: &Member) -> bool {
    let timeout = match member.is_voter {
        _ if host.is_able && host.member != Some(member.id) => LOST_TIMEOUT,
        true => VOTER_TIMEOUT,
        false => LEARNER_TIMEOUT,
    };
    host.absence.is_some_and(|absence| timeout <= absence)
}

/// The hosts that should be members: as many zones as possible, and among equals those that are members already.
fn choose<'a>(hosts: &'a BTreeMap<String, Candidate>, members: &[Member]) -> Vec<&'a str> {
    let standing = |name: &str| {
        let member = members.iter().find(|member| member.host == name);
        member
            .filter(|member| !has_failed(&hosts[name], member))
            .map(|member| member.is_voter)
    };
    let mut chosen: Vec<&str> = Vec::new();
    for _ in 0..MEMBERS_COUNT {
        let eligible = hosts.iter().filter(|(name, host)| {
            !host.is_draining && !chosen.contains(&name.as_str()) && (host.is_able || standing(name).is_some())
        });
        let best = eligible.min_by_key(|(name, host)| {
            let shares_zone = chosen.iter().any(|other| hosts[*other].zone == host.zone);
            (shares_zone, Reverse(standing(name)), host.attempts_count)
        });
        chosen.extend(best.map(|(name, _)| name.as_str()));
    }
    chosen
}
