//! Connections for reads: one to each storage node, however many of its copies are read.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use node_link::{Caller, NodeLink};
use units::GroupId;
use wire_format::Member;

use crate::pages::ReadCopy;
use crate::scan_link::ScanLink;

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
        let start = || {
            (
                NodeLink::start(&self.caller, &member.node, &member.address, Rc::default(), |_| ()),
                ScanLink::new(&self.caller, &member.node, &member.address),
            )
        };
        let (link, scan_link) = self.by_node.entry(member.node.clone()).or_insert_with(start);
        ReadCopy::new(group, member, link.clone(), scan_link.clone())
    }

    /// Forgets the nodes that have none of these copies.
    pub(crate) fn keep(&mut self, copies: &[Rc<ReadCopy>]) {
        let used: BTreeSet<&String> = copies.iter().map(|copy| &copy.node).collect();
        self.by_node.retain(|node, _| used.contains(node));
    }
}
