//! The thread that renews the lease. The main thread blocks while it starts a server, and must not seem silent because of that.

use std::collections::BTreeMap;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use lease_deadline::now;
use node_link::{Caller, NodeLink};
use tokio::task::{JoinSet, LocalSet};
use tokio::time::{sleep, timeout};
use units::SegmentId;
use wire_format::lease::RENEWAL_INTERVAL;
use wire_format::{Member, Refusal, Request, Response};

use super::state::{Phase, Shared};
use crate::system::wall_clock_us;
use crate::task::Task;

/// How often a segment is asked while the predecessor's grant has not expired there.
const ACQUISITION_INTERVAL: Duration = Duration::from_millis(10);
/// A release that takes longer is abandoned, and the successor waits for the grants to expire.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);
/// A writer whose main thread hangs for this long stops renewing, so that it is replaced.
const MAIN_THREAD_STALL_MAX: Duration = Duration::from_secs(20);

/// The thread ends within [`RELEASE_TIMEOUT`] of the lease's end.
pub(super) fn spawn(shared: Arc<Shared>, caller: Caller) -> io::Result<JoinHandle<()>> {
    std::thread::Builder::new().name("lease".to_owned()).spawn(move || {
        match tokio::runtime::Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                LocalSet::new().block_on(&runtime, run(shared, caller));
                // A name may still be being resolved.
                runtime.shutdown_background();
            }
            Err(error) => shared.state().failure = Some(format!("cannot start its runtime: {error}")),
        }
    })
}

async fn run(shared: Arc<Shared>, caller: Caller) {
    let mut changes = shared.members.subscribe();
    let mut renewals: BTreeMap<SegmentId, (NodeLink, Task)> = BTreeMap::new();
    loop {
        let Some(members) = changes.borrow_and_update().clone() else {
            break;
        };
        renewals.retain(|segment, _| members.iter().any(|member| member.segment == *segment));
        for member in members {
            renewals.entry(member.segment).or_insert_with(|| {
                let link = NodeLink::start(&caller, &member.node, &member.address, Rc::default(), |_| ());
                (link.clone(), Task::spawn(renew(shared.clone(), member, link)))
            });
        }
        changes.changed().await.expect("this thread holds the sender");
    }
    // After a failure the server may still have its deadline.
    if shared.state().failure.is_none() {
        let (volume, epoch, mut releases) = (shared.volume, shared.epoch, JoinSet::new());
        for (link, _) in renewals.into_values() {
            releases.spawn_local(async move { link.call(Request::ReleaseLease { volume, epoch }).await.is_ok() });
        }
        let answered = timeout(RELEASE_TIMEOUT, releases.join_all()).await;
        tracing::debug!(%epoch, ?answered, "lease.release");
    }
}

/// Renews with one segment, one request at a time. The link ends a connection on which nothing is answered.
async fn renew(shared: Arc<Shared>, member: Member, link: NodeLink) {
    let mut is_exclusive = false;
    loop {
        let requested_at = now();
        let (seen_at, offset_us) = {
            let state = shared.state();
            (state.main_thread_seen_at, state.clock.offset_us())
        };
        if requested_at < seen_at + MAIN_THREAD_STALL_MAX && link.is_connected() {
            let request = Request::RenewLease {
                segment: member.segment,
                epoch: shared.epoch,
                volume_time_us: offset_us.map(|offset| wall_clock_us().saturating_add(offset).unsigned_abs()),
            };
            match link.call(request).await {
                Ok(Response::LeaseGranted(grant)) => {
                    is_exclusive = grant.is_exclusive;
                    shared.note_grant(&member, requested_at, &grant);
                }
                Ok(Response::Refused(Refusal::StaleEpoch { promised, .. })) => return shared.end(Some(promised)),
                answer => tracing::debug!(node = member.node, ?answer, "lease.renew"),
            }
        }
        let is_awaited = match &*shared.state() {
            state if state.phase == Phase::Acquiring => !is_exclusive,
            state => !link.is_connected() && state.holder.deadline() < now(),
        };
        let interval = if is_awaited {
            ACQUISITION_INTERVAL
        } else {
            RENEWAL_INTERVAL
        };
        sleep((requested_at + interval).saturating_sub(now())).await;
    }
}
