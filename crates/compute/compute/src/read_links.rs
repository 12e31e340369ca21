//! Connections for reads: one to each storage node, however many of its copies are read.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use node_link::{Caller, NodeLink};
use tokio::task::JoinSet;
use tokio::time::timeout;
use units::{GroupId, SegmentId};
use volume::descriptor::GroupDescriptor;
use wire_format::{Member, Request, Response};

use crate::pages::{CopyFacts, ReadCopy};
use crate::scan_link::ScanLink;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// See the module. A clone shares the connections that there are.
#[derive(Clone)]
pub(crate) struct ReadLinks {
    caller: Caller,
    by_node: BTreeMap<String, (NodeLink, Rc<ScanLink>)>,
}

impl ReadLinks {
    pub(crate) fn new(caller: &Caller) -> ReadLinks {
        ReadLinks {
            caller: caller.clone(),
            by_node: BTreeMap::new(),
        }
    }

    /// A member of a group, to be read. Starts connecting to its node, if it is the first one there.
    pub(crate) fn copy(&mut self, group: GroupId, member: &Member) -> Rc<ReadCopy> {
        self.copy_of(CopyFacts::new(group, member))
    }

    /// The same for a copy that another thread reads too.
    pub(crate) fn copy_of(&mut self, facts: Arc<CopyFacts>) -> Rc<ReadCopy> {
        let start = || {
            (
                NodeLink::start(&self.caller, &facts.node, &facts.address, Rc::default(), |_| ()),
                ScanLink::new(&self.caller, &facts.node, &facts.address),
            )
        };
        let (link, scan_link) = self.by_node.entry(facts.node.clone()).or_insert_with(start);
        ReadCopy::new(facts, link.clone(), scan_link.clone())
    }

    /// Asks all members at once, and returns the answers that arrive in time.
    pub(crate) async fn ask_all(
        &mut self,
        group: &GroupDescriptor,
        request: impl Fn(SegmentId) -> Request,
    ) -> BTreeMap<SegmentId, Response> {
        let mut calls = JoinSet::new();
        for member in group.all_members() {
            let (copy, request) = (
                self.copy(GroupId::from_raw(group.group), &member.member()),
                request(member.segment),
            );
            calls.spawn_local(async move {
                let answer = timeout(ANSWER_TIMEOUT, copy.link.call(request)).await;
                Some((copy.segment, answer.ok()?.ok()?))
            });
        }
        calls.join_all().await.into_iter().flatten().collect()
    }

    /// Forgets the nodes that have none of these copies.
    pub(crate) fn keep(&mut self, copies: &[Rc<ReadCopy>]) {
        let used: BTreeSet<&String> = copies.iter().map(|copy| &copy.node).collect();
        self.by_node.retain(|node, _| used.contains(node));
    }
}
