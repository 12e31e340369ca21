//! What a caller on another host may request.

use std::time::Duration;

use host_link::Identity;
use wire_format::{Refusal, Request};

use crate::node::Node;

/// How often a stream's permission is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Checks the caller's role and, if it is in another region, that the volume is shared with that region. A caller on this host has no
/// identity, and may request everything.
pub(crate) async fn check(node: &Node, caller: Option<&Identity>, request: &Request) -> Result<(), Refusal> {
    let Some(caller) = caller else { return Ok(()) };
    let forbidden = |what| Err(Refusal::Malformed { what });
    if !caller.may_send(request) {
        return forbidden(format!("the role {} may not send this request", caller.role));
    }
    let Some(region) = caller.region() else { return Ok(()) };
    let volume = match (request, request.segment()) {
        (Request::OpenStream { volume }, _) => Some(*volume),
        (_, Some(segment)) => Some(
            node.segments()
                .get(&segment)
                .ok_or(Refusal::UnknownSegment { segment })?
                .volume(),
        ),
        (_, None) => None,
    };
    let is_shared = match node.sharing.as_ref().zip(volume) {
        Some((sharing, volume)) => sharing.is_shared(region, volume).await,
        None => Ok(false),
    };
    match is_shared {
        Ok(true) => Ok(()),
        Ok(false) => forbidden(format!(
            "the volume is not part of a global database with the region {region}"
        )),
        Err(error) => Err(Refusal::Stopped {
            what: format!("the volume's global database cannot be looked up: {error}"),
        }),
    }
}

/// Returns once a request that was permitted is forbidden. A failed lookup revokes nothing.
pub(crate) async fn revocation(node: &Node, caller: Option<&Identity>, request: &Request) -> Refusal {
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        if let Err(refusal @ Refusal::Malformed { .. }) = check(node, caller, request).await {
            return refusal;
        }
    }
}
