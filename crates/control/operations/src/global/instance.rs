//! Requests to the instance that holds the cluster's epoch, which is its writer or its receiver.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use cluster_records::global;
use cluster_records::layout::{Cluster, Layout};
use control_api::{Error, ErrorCode, error, fail};
use daemon_clients::daemon;
use daemon_clients::probe::ProbeError;
use daemon_clients::wait::Wait;
use global_state::protocol::{Order, Reply, Request};
use global_state::report::View;
use global_state::{Record, Refusal};
use local_requests::Limits;
use local_requests::blocking::{self};

const VIEW_TIMEOUT: Duration = Duration::from_secs(2);
const ORDER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request is repeated while the agent restarts or replaces the instance.
const RESTART_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change waits for a region that is just connecting, as after a restart or a switchover.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const REPLY_BYTES_MAX: u64 = 4 << 20;

/// The stored record, or this host's copy of it while the metadata store does not answer.
pub(super) fn record(layout: &Layout) -> Result<Option<Record>> {
    Cluster::load(layout)?;
    layout
        .store()
        .and_then(|store| global::read(&store, layout))
        .or_else(|_| global::load(layout))
}

/// A view in which no region is observed.
pub(super) fn stored_view(record: Record) -> View {
    View {
        record,
        regions: BTreeMap::new(),
        is_rpo_exceeded: false,
    }
}

/// What the instance knows at this moment. It does not need the metadata store for that.
pub(crate) fn observe(layout: &Layout) -> Result<Option<View>, ProbeError> {
    let reply = exchange(layout, &Request::Watch, VIEW_TIMEOUT)?;
    reply.map_err(|refusal| ProbeError::InvalidAnswer(refusal.to_string()))
}

/// The view on which a change is based. It fails for a standalone cluster.
pub(crate) fn view(layout: &Layout) -> Result<View> {
    record(layout)?.ok_or_else(|| standalone(layout))?;
    let view = ask(layout, &Request::View)?.map_err(explain)?;
    Ok(view.ok_or_else(|| standalone(layout))?)
}

/// The same, once it satisfies a condition, or the regions have had the time to reconnect.
pub(super) fn view_when(layout: &Layout, is_settled: impl Fn(&View) -> bool) -> Result<View> {
    Wait::up_to(RECONNECT_TIMEOUT).observe(|| view(layout), |view| view.as_ref().map_or(true, &is_settled))
}

/// Returns once the region that carries an order out has recorded it, or has kept refusing it.
pub(super) fn order(layout: &Layout, order: Order) -> Result<Reply> {
    let request = Request::Order(order);
    let is_final = |reply: &_| !matches!(reply, Ok(Err(Refusal::Unreachable(_) | Refusal::NotReady { .. })));
    Wait::up_to(RECONNECT_TIMEOUT).observe(|| ask(layout, &request), is_final)
}

/// Gives a refusal its code and its hint.
pub(crate) fn explain(refusal: Refusal) -> Error {
    let (code, hint) = match &refusal {
        Refusal::NotPrimary(_) => (
            ErrorCode::InvalidState,
            "the primary has just changed; repeat the command",
        ),
        Refusal::IsPrimary(_) => (
            ErrorCode::InvalidState,
            "remove the secondary regions first, or run `borealis global switchover REGION`",
        ),
        Refusal::UnknownRegion(_) => (ErrorCode::NotFound, "`borealis global` lists the regions"),
        Refusal::RegionExists(_) => (ErrorCode::AlreadyExists, "`borealis global` lists the regions"),
        Refusal::TooManyRegions => (ErrorCode::LimitExceeded, "`borealis global remove REGION` removes one"),
        Refusal::Busy => (
            ErrorCode::Busy,
            "wait for it, or run `borealis global switchover --cancel`",
        ),
        Refusal::Unreachable(_) => (
            ErrorCode::Unavailable,
            "check the link and `borealis status` in that region, and repeat the command",
        ),
        Refusal::NotReady { .. } => (
            ErrorCode::InvalidState,
            "`borealis global` shows its state and its lag; repeat the command later",
        ),
    };
    Error::new(code, refusal.to_string()).with_hint(hint)
}

pub(super) fn standalone(layout: &Layout) -> Error {
    error!(InvalidState, "{} is not part of a global database", layout.name();
        "`borealis global invite REGION` adds a secondary region, and --cluster NAME selects another cluster")
}

/// Repeats a request while the instance restarts. No order has a second effect.
fn ask(layout: &Layout, request: &Request) -> Result<Reply> {
    let wait = Wait::up_to(RESTART_TIMEOUT);
    loop {
        match exchange(layout, request, ORDER_TIMEOUT) {
            Ok(reply) => return Ok(reply),
            Err(ProbeError::NotRunning) if wait.pause() => {
                // Without the agent, nothing restarts it.
                daemon::list(layout)?;
            }
            Err(cause) => fail!(Unavailable, "this region's writer or receiver does not answer: {cause}";
                "`borealis status` shows what it lacks; the command can be repeated, also in another region"),
        }
    }
}

fn exchange(layout: &Layout, request: &Request, timeout: Duration) -> Result<Reply, ProbeError> {
    let cluster = Cluster::load(layout).map_err(|error| ProbeError::Connection(format!("{error:#}")))?;
    let holder = cluster.writer().ok_or(ProbeError::NotRunning)?;
    Ok(blocking::ask(
        &global::socket(layout, &holder.name),
        request,
        Limits::new(REPLY_BYTES_MAX, timeout),
    )?)
}
