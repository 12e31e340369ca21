//! The connection for scans to one storage node. It is opened by the first scan.
//!
//! Scans have their own, so that their long answers delay no page, and because a node of an earlier release closes it.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;
use std::time::Duration;

use node_link::{CallError, Caller, LinkEvent, NodeLink};
use tokio::sync::watch;
use tokio::time::Instant;
use wire_format::{Request, Response};

use crate::config::NODE_SCAN_REQUESTS_MAX;

/// How long a node gets no scan after it has closed the connection under a request.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

pub(crate) struct ScanLink {
    caller: Caller,
    node: String,
    address: String,
    link: OnceCell<NodeLink>,
    /// Its receivers are the requests that wait for the connection.
    is_connected: watch::Sender<bool>,
    closed_at: Cell<Option<Instant>>,
    /// An answer was overdue, and none has been used since.
    was_late: Cell<bool>,
}

impl ScanLink {
    pub(crate) fn new(caller: &Caller, node: &str, address: &str) -> Rc<ScanLink> {
        Rc::new(ScanLink {
            caller: caller.clone(),
            node: node.to_owned(),
            address: address.to_owned(),
            link: OnceCell::new(),
            is_connected: watch::Sender::new(false),
            closed_at: Cell::new(None),
            was_late: Cell::new(false),
        })
    }

    /// The requests that the node has not answered, including those that are no longer awaited.
    pub(crate) fn requests_count(&self) -> usize {
        self.link.get().map_or(0, NodeLink::in_flight) + self.is_connected.receiver_count()
    }

    /// A node that was late gets no request until it shows progress, so that it delays no further one.
    pub(crate) fn takes_requests(&self) -> bool {
        if *self.is_connected.borrow() && self.requests_count() == 0 {
            self.was_late.set(false);
        }
        !self.was_late.get()
            && self.requests_count() < NODE_SCAN_REQUESTS_MAX
            && self.closed_at.get().is_none_or(|at| AVOIDED_FOR < at.elapsed())
    }

    pub(crate) fn note_late(&self) {
        self.was_late.set(true);
    }

    /// Waits for the connection and for the answer without a limit. The request is built just before it is sent.
    pub(crate) async fn call(&self, request: impl FnOnce() -> Request) -> Result<Response, CallError> {
        let link = self.link.get_or_init(|| {
            let is_connected = self.is_connected.clone();
            NodeLink::start(&self.caller, &self.node, &self.address, Rc::default(), move |event| {
                is_connected.send_replace(!matches!(event, LinkEvent::Disconnected));
            })
        });
        self.is_connected
            .subscribe()
            .wait_for(|is_connected| *is_connected)
            .await
            .or(Err(CallError::Disconnected))?;
        let response = link.call(request()).await;
        match response {
            Ok(_) => self.was_late.set(false),
            Err(CallError::Disconnected) => self.closed_at.set(Some(Instant::now())),
        }
        response
    }
}
