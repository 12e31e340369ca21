//! Records changes, and the queries that reveal a secret.
//!
//! Invariant: an entry has the names in a request and the code of its error. Other fields and the error's message may contain a secret.

use anyhow::Result;
use cluster_records::hosts::FIRST_HOST;
use cluster_records::layout::Layout;
use control_api::hosts::{HostRequest, STARTED_BY_ROOT};
use control_api::monitoring::MonitoringRequest;
use control_api::{Effect, Error, Request};
use daemon_clients::audit::{self, anchor};
use serde_json::Value;

use crate::context::Context;

/// The kernel's login user ID of a process that belongs to no login session.
const NO_LOGIN: u32 = u32::MAX;

/// Carries a request out with `run`, and records it. A command also records that a change begins, because it may be killed.
///
/// In a daemon the entry has no user: the API and the console record their callers' requests themselves.
pub(crate) fn around(
    context: &Context<'_>,
    request: Request,
    run: impl FnOnce(Request) -> Result<Value, Error>,
) -> Result<Value, Error> {
    let is_command = !audit_log::is_started();
    let is_preparation = matches!(&request, Request::Host(request) if request.is_preparation());
    let is_change = request.describe().1 != Effect::Query && !context.is_dry_run && !is_preparation;
    if !(is_change || (is_command && reveals_secret(&request))) {
        return run(request);
    }
    let is_stop = matches!(request, Request::Host(HostRequest::StopHost(_)));
    let entry = audit::operation::entry(context.cluster, &request);
    let entry = if is_command {
        entry.method("cli").user(caller())
    } else {
        entry.method("internal")
    };
    let mut recorded = Ok(());
    if is_command && is_change {
        recorded = audit::record(context.home, entry.clone().started());
    }
    let result = run(request);
    let ended = audit::operation::ended(entry, result.as_ref().err());
    recorded = recorded.and(audit::record(context.home, ended));
    if is_stop && result.is_ok() {
        recorded = recorded.and_then(|()| anchor_stopped_host(context.home));
    }
    if let Err(error) = recorded {
        context.warn(format!(
            "the audit log may lack this operation: {}",
            Error::from(error).message
        ));
    }
    result
}

fn reveals_secret(request: &Request) -> bool {
    matches!(
        request,
        Request::Host(HostRequest::GetConnectionString(_) | HostRequest::GetClientCommand(_))
            | Request::Monitoring(MonitoringRequest::RevealAlarms(_))
    )
}

/// Does the stopped agent's work for the last entries. Only a single host still reaches its metadata store.
fn anchor_stopped_host(home: &Layout) -> Result<()> {
    // `down` also succeeds where this release has never run.
    let Ok(store) = home.store() else { return Ok(()) };
    audit::as_owner(home, || match home.hosts_file().exists() {
        true => Ok(audit::log(home).sync()?),
        false => anchor::advance(&store, FIRST_HOST, &audit::log(home), None).map(drop),
    })
}

/// The user who has logged in to the host, which `sudo` and `su` do not change, or else the user who has started the command.
fn caller() -> String {
    let login = std::fs::read_to_string("/proc/self/loginuid")
        .ok()
        .and_then(|text| text.trim().parse().ok());
    let root = std::env::var_os(STARTED_BY_ROOT).map(|_| 0);
    let id = login
        .filter(|id| *id != NO_LOGIN)
        .or(root)
        .unwrap_or(rustix::process::getuid().as_raw())
        .to_string();
    // An account of a directory service is recorded by its number.
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts
        .lines()
        .find(|line| line.split(':').nth(2) == Some(id.as_str()));
    account
        .and_then(|line| line.split(':').next())
        .map_or(id, str::to_owned)
}
