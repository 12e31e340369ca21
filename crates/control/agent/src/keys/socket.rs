//! Serves the key socket to the daemons' user and to root, with a thread for each connection.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use control_api::Error;
use daemon_clients::keys::protocol::{self, KeyRequest};
use daemon_clients::keys::{self, HeldKeys};
use local_requests::Limits;
use local_requests::blocking::{self, Connection};
use serde_json::{Value, to_value};

use super::holder::Holder;
use super::unwrapping;

/// How long a caller may take to send its request, and to read the reply.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Each daemon that follows keys has one connection.
const CONNECTIONS_MAX: usize = 4096;

pub(super) fn serve(holder: Arc<Holder>) -> Result<()> {
    let path = protocol::socket(&holder.home);
    // Only the daemons' user can enter the folder, so no other connects before the mode is set.
    let listener = blocking::listen(&path)?;
    std::fs::set_permissions(&path, Permissions::from_mode(0o600))?;
    std::thread::Builder::new()
        .name("keys-socket".to_owned())
        .spawn(move || {
            let report = |error| tracing::warn!(%error, "keys.accept");
            blocking::serve_concurrently(&listener, CONNECTIONS_MAX, |stream| converse(&holder, stream), report);
        })?;
    Ok(())
}

fn converse(holder: &Arc<Holder>, stream: UnixStream) -> std::io::Result<()> {
    let mut connection = Connection::new(stream, Limits::new(protocol::MESSAGE_BYTES_MAX, TIMEOUT));
    let reply = connection
        .receive()
        .map_err(Into::into)
        .and_then(|request| answer(holder, request));
    connection.send(&reply.map_err(Error::from))
}

fn answer(holder: &Arc<Holder>, request: KeyRequest) -> Result<Value> {
    Ok(match request {
        KeyRequest::Follow {
            scope,
            pid,
            applied,
            keys,
        } => to_value(holder.next_view(&scope, pid, applied, &keys))?,
        KeyRequest::Wrap {
            cluster,
            source,
            active,
            keys,
        } => {
            let keys = keys
                .set(active, keys.iter().map(|key| key.id()))
                .context("the active key is missing")?;
            to_value(source.wrap_here(&holder.home, cluster.as_deref(), &keys)?)?
        }
        KeyRequest::Unwrap { envelope, access } => to_value(HeldKeys::of(
            keys::unwrap_here(&holder.home, None, &envelope, &access)?.keys(),
        ))?,
        KeyRequest::Merge { records } => {
            holder.change_file(|file, _| {
                file.merge(&records);
                Ok(())
            })?;
            unwrapping::start_missing(holder);
            // The background thread repeats it as soon as the store is available.
            if let Err(error) = super::synchronization::once(holder) {
                tracing::warn!("keys.synchronize: {error:#}");
            }
            Value::Null
        }
        KeyRequest::Credentials { environment } => {
            environment.adopt();
            holder.change(|state| state.credentials_count += 1);
            Value::Null
        }
    })
}
