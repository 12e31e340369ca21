//! A transfer's connections to the storage nodes of one region.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use node_link::{Caller, NodeLink};
use tokio::time::{Instant, sleep, timeout};
use volume::descriptor::MemberDescriptor;
use wire_format::{Request, Response};

/// How long requests wait for a new connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const CONNECT_POLL: Duration = Duration::from_millis(10);
/// A broken link of this age is replaced, because its node may have moved to another host.
const REDIAL_AFTER: Duration = Duration::from_secs(30);
/// Nodes read and write versions with the lowest priority.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);

/// One link to each node, with the time at which it was started. Clones share them.
#[derive(Clone, Default)]
pub(super) struct Links(Rc<RefCell<BTreeMap<String, (NodeLink, Instant)>>>);

impl Links {
    /// Sends a request to a member's node. A refusal is an error, and every error names the node.
    pub(super) async fn call(
        &self,
        caller: &Caller,
        member: &MemberDescriptor,
        request: Request,
    ) -> Result<Response, String> {
        let ((link, started_at), node) = (self.link(caller, member), &member.node);
        while !link.is_connected() && started_at.elapsed() < CONNECT_TIMEOUT {
            sleep(CONNECT_POLL).await;
        }
        match timeout(ANSWER_TIMEOUT, link.call(request)).await {
            Ok(Ok(Response::Refused(refusal))) => Err(format!("{node}: {refusal}")),
            Ok(Ok(response)) => Ok(response),
            Ok(Err(_)) => Err(format!("{node} is unreachable")),
            Err(_) => {
                // The rest of a long answer must not occupy a slow link.
                self.0.borrow_mut().remove(node);
                Err(format!("{node} has not answered in time"))
            }
        }
    }

    fn link(&self, caller: &Caller, member: &MemberDescriptor) -> (NodeLink, Instant) {
        let mut links = self.0.borrow_mut();
        links.retain(|_, (link, started_at)| link.is_connected() || started_at.elapsed() < REDIAL_AFTER);
        let start = || {
            let link = NodeLink::start(caller, &member.node, &member.address, Rc::default(), |_| ());
            (link, Instant::now())
        };
        links.entry(member.node.clone()).or_insert_with(start).clone()
    }
}
