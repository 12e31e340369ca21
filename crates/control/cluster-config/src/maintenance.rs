//! Maintenance requests to an instance process: one line of JSON each way on `DIR/run/NAME.maintenance`.
//!
//! The instance carries them out in a session that needs no account, so they work whatever users have done to theirs.
//!
//! Invariants:
//! - Requests run on a thread of their own, so no commit waits for them.
//! - They run one at a time and in order, so a server that hangs has at most one maintenance session.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::engine_name::Series;
use cluster_records::global;
use cluster_records::layout::Layout;
use compute_postgresql::settings_files::AUTO_SETTINGS;
use control_api::instances::{RotateMasterPassword, SetMasterUser};
use control_api::{Error, ErrorCode, error};
use daemon_clients::resume::resume;
use daemon_clients::{broadcast, probe};
use local_requests::Limits;
use local_requests::blocking::{self, Connection};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, to_value};

use crate::engines::Maintenance;
use crate::shared_files;

/// A request may hold two versions of a settings file, as arrays of numbers.
pub(crate) const REQUEST_LIMITS: Limits = Limits::new(10 << 20, Duration::from_secs(5));
/// How long a caller waits for the reply.
const REPLY_LIMITS: Limits = Limits::new(64 << 20, Duration::from_secs(30));

/// Calls a method of [`Maintenance`]. It is not `Debug`, because it may hold a password.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    /// [`Maintenance::check_settings`].
    CheckSettings,
    /// [`Maintenance::reload`].
    Reload,
    /// [`Maintenance::pending_restart`].
    PendingRestart,
    /// [`Maintenance::drain`].
    Drain,
    /// [`Maintenance::set_password`].
    SetPassword(String),
    /// [`Maintenance::restore_account`].
    RestoreAccount(String),
    /// [`Maintenance::set_master_user`].
    SetMasterUser(SetMasterUser),
    /// [`Maintenance::administrator`].
    Administrator,
    /// [`Maintenance::rotate_password`].
    RotatePassword {
        /// The account, its new password and the step.
        request: RotateMasterPassword,
        /// How long the previous password works after the commit.
        grace_seconds: u64,
    },
    /// [`Maintenance::has_replayed`].
    HasReplayed(String),
    /// [`Maintenance::check_version`].
    CheckVersion(Series),
    /// [`Maintenance::check_upgrade`].
    CheckUpgrade,
    /// [`Maintenance::analyze`].
    Analyze,
    /// PostgreSQL's library sends this for `ALTER SYSTEM` on several hosts.
    ReplaceAutoSettings {
        /// The file that the statement has read.
        previous: Vec<u8>,
        /// The file that it has written.
        next: Vec<u8>,
    },
}

impl Request {
    /// Whether a paused cluster is resumed for it. Requests that only observe must not keep a cluster awake.
    fn needs_server(&self) -> bool {
        !matches!(
            self,
            Request::CheckSettings
                | Request::CheckVersion(_)
                | Request::PendingRestart
                | Request::Drain
                | Request::ReplaceAutoSettings { .. }
        )
    }

    /// The result for an instance that runs no server, if there is nothing to do without one.
    fn result_without_server(&self) -> Option<Value> {
        match self {
            Request::Reload | Request::Drain => Some(Value::Null),
            Request::PendingRestart => Some(Value::Array(Vec::new())),
            _ => None,
        }
    }
}

/// Sends a request to an instance. `T` is what the request's method returns.
pub async fn ask<T: DeserializeOwned>(layout: &Layout, instance: &str, request: Request) -> Result<T> {
    if let Some(result) = request.result_without_server()
        && global::file(layout).exists()
        && probe::instance_status(layout, instance)
            .await
            .is_ok_and(|status| status.is_receiver)
    {
        return Ok(serde_json::from_value(result)?);
    }
    if request.needs_server() {
        resume(layout).await?;
    }
    let code = match request {
        Request::CheckSettings | Request::CheckVersion(_) => ErrorCode::InvalidConfiguration,
        Request::CheckUpgrade => ErrorCode::InvalidState,
        _ => ErrorCode::Internal,
    };
    let reply: Result<T, String> = local_requests::ask(&socket(layout, instance), &request, REPLY_LIMITS)
        .await
        .with_context(|| error!(Unavailable, "{instance} does not answer"; "`borealis status` shows its state"))?;
    Ok(reply.map_err(|text| Error::from_text(code, &text))?)
}

/// Serves an instance's requests until its process ends.
pub fn serve(layout: &Layout, instance: &str, mut engine: Box<dyn Maintenance>) -> Result<()> {
    let path = socket(layout, instance);
    let listener = blocking::listen(&path)?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    let layout = layout.clone();
    std::thread::Builder::new()
        .name("maintenance".to_owned())
        .spawn(move || {
            blocking::serve(
                &listener,
                |stream| answer(stream, &layout, &mut *engine),
                |error| tracing::debug!(%error, "maintenance.disconnect"),
            );
        })?;
    Ok(())
}

fn socket(layout: &Layout, instance: &str) -> PathBuf {
    layout.status_socket(instance).with_extension("maintenance")
}

fn answer(stream: UnixStream, layout: &Layout, engine: &mut dyn Maintenance) -> std::io::Result<()> {
    let mut connection = Connection::new(stream, REQUEST_LIMITS);
    let request = connection.receive()?;
    // JSON ignores this blank. It detects a caller that gave up while its request was queued.
    connection.send_bytes(b" ")?;
    let reply = carry_out(request, layout, engine).map_err(|error| format!("{error:#}"));
    connection.send(&reply)
}

fn carry_out(request: Request, layout: &Layout, engine: &mut dyn Maintenance) -> Result<Value> {
    if matches!(request, Request::CheckSettings | Request::Reload) {
        server_user::share_settings()
            .map_err(|why| error!(InvalidConfiguration, "{why}"; "correct it, and repeat the command"))?;
    }
    let value = match request {
        Request::CheckSettings => engine.check_settings().map(to_value),
        Request::Reload => engine.reload().map(to_value),
        Request::PendingRestart => engine.pending_restart().map(to_value),
        Request::Drain => engine.drain().map(to_value),
        Request::SetPassword(password) => engine.set_password(&password).map(to_value),
        Request::RestoreAccount(password) => engine.restore_account(&password).map(to_value),
        Request::SetMasterUser(user) => engine.set_master_user(&user).map(to_value),
        Request::Administrator => engine.administrator().map(to_value),
        Request::RotatePassword { request, grace_seconds } => engine
            .rotate_password(&request, Duration::from_secs(grace_seconds))
            .map(to_value),
        Request::CheckVersion(series) => engine.check_version(series).map(to_value),
        Request::CheckUpgrade => engine.check_upgrade().map(to_value),
        Request::Analyze => engine.analyze().map(to_value),
        Request::HasReplayed(lsn) => engine.has_replayed(&lsn).map(to_value),
        Request::ReplaceAutoSettings { previous, next } => {
            replace_auto_settings(layout, &previous, &next).map(to_value)
        }
    };
    Ok(value??)
}

/// The other hosts get the file at once, because a `pg_reload_conf()` that follows also reloads their readers.
pub(crate) fn replace_auto_settings(layout: &Layout, previous: &[u8], next: &[u8]) -> Result<()> {
    shared_files::replace(layout, AUTO_SETTINGS, previous, next)?;
    for (host, error) in broadcast::synchronize_others(layout)? {
        tracing::warn!(
            host,
            "settings.distribute: the host receives the change later: {error:#}"
        );
    }
    Ok(())
}
