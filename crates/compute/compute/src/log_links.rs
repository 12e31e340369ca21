//! Connections for the log: one to each storage node, however many of its copies are in use. The parts of a flush then come to a node
//! together, and share one sync.
//!
//! Invariant: no tag is given twice, so a late answer of a copy that was removed is never taken for another's.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use node_link::{Caller, LinkEvent, NodeLink};
use tokio::sync::mpsc;
use units::SegmentId;
use wire_format::{Member, Request, Response};

/// Something happened to the way to a copy.
pub(crate) struct LogEvent {
    pub(crate) segment: SegmentId,
    pub(crate) event: CopyEvent,
}

/// What happened.
pub(crate) enum CopyEvent {
    Connected,
    /// Everything that was not answered is gone, too.
    Disconnected,
    Response(Response),
}

/// The connection to one node, and the copies on it by their tags.
struct Node {
    link: NodeLink,
    copies: Rc<RefCell<BTreeMap<u64, SegmentId>>>,
}

/// See the module. Dropping it closes all connections.
pub(crate) struct LogLinks {
    caller: Caller,
    nodes: BTreeMap<String, Node>,
    /// Each copy's connection and tag.
    copies: BTreeMap<SegmentId, (NodeLink, u64)>,
    tags_given: u64,
    events: mpsc::UnboundedSender<LogEvent>,
    bytes_sent: Rc<Cell<u64>>,
}

impl LogLinks {
    pub(crate) fn new(caller: &Caller, events: mpsc::UnboundedSender<LogEvent>, bytes_sent: Rc<Cell<u64>>) -> LogLinks {
        LogLinks {
            caller: caller.clone(),
            nodes: BTreeMap::new(),
            copies: BTreeMap::new(),
            tags_given: 0,
            events,
            bytes_sent,
        }
    }

    /// Takes a copy into use, and starts connecting to its node if it is the first one there. `false`: it is in use already. Of a
    /// connection that is up no event tells.
    pub(crate) fn add(&mut self, member: &Member) -> bool {
        if self.copies.contains_key(&member.segment) {
            return false;
        }
        if !self.nodes.contains_key(&member.node) {
            self.nodes.insert(member.node.clone(), self.connect(member));
        }
        let (node, tag) = (&self.nodes[&member.node], self.tags_given);
        self.tags_given += 1;
        node.copies.borrow_mut().insert(tag, member.segment);
        self.copies.insert(member.segment, (node.link.clone(), tag));
        true
    }

    fn connect(&self, member: &Member) -> Node {
        let copies: Rc<RefCell<BTreeMap<u64, SegmentId>>> = Rc::default();
        let (told, events) = (copies.clone(), self.events.clone());
        let heard = move |event| {
            // Nobody listens any more: the reign is over.
            let tell = |segment: &SegmentId, event| {
                _ = events.send(LogEvent {
                    segment: *segment,
                    event,
                })
            };
            let copies = told.borrow();
            match event {
                LinkEvent::Connected => copies.values().for_each(|copy| tell(copy, CopyEvent::Connected)),
                LinkEvent::Disconnected => copies.values().for_each(|copy| tell(copy, CopyEvent::Disconnected)),
                LinkEvent::Response(tag, response) => {
                    if let Some(copy) = copies.get(&tag) {
                        tell(copy, CopyEvent::Response(response));
                    }
                }
            }
        };
        let link = NodeLink::start(
            &self.caller,
            &member.node,
            &member.address,
            self.bytes_sent.clone(),
            heard,
        );
        Node { link, copies }
    }

    /// Forgets all other copies, and closes the connections to nodes that have none of these.
    pub(crate) fn retain(&mut self, stays: impl Fn(&SegmentId) -> bool) {
        self.copies.retain(|segment, _| stays(segment));
        self.nodes.retain(|_, node| {
            let mut copies = node.copies.borrow_mut();
            copies.retain(|_, segment| stays(segment));
            !copies.is_empty()
        });
    }

    /// Sends without waiting; the answer comes as an event. `false`: not taken.
    pub(crate) fn post(&self, segment: SegmentId, request: &Request) -> bool {
        self.copies
            .get(&segment)
            .is_some_and(|(link, tag)| link.post(*tag, request))
    }

    /// Copies whose connection is up.
    pub(crate) fn connected(&self) -> impl Iterator<Item = SegmentId> {
        self.copies
            .keys()
            .copied()
            .filter(|segment| self.is_connected(*segment))
    }

    pub(crate) fn is_connected(&self, segment: SegmentId) -> bool {
        self.copies.get(&segment).is_some_and(|(link, _)| link.is_connected())
    }
}
