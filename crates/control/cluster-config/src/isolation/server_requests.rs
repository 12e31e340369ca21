//! Answers an isolated server on `run/NAME.server`. Any program that a database superuser runs can send these requests.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use cluster_records::layout::Layout;
use compute_postgresql::settings_files::{AUTO_SETTINGS, has_include};
use control_api::engine::EngineName;
use local_requests::blocking::{self, Connection};
use rustix::process::{Signal, getpid, kill_process};
use server_user::acl::Permission;
use server_user::requests::{Reply, Request};

use crate::maintenance::{self, REQUEST_LIMITS};
use crate::settings_bundle::tls_files;

/// The postmaster must not wait for its files while `ALTER SYSTEM` waits for the metadata store.
const THREAD_COUNT: usize = 2;

/// Serves requests until the process ends.
pub(super) fn serve(layout: &Layout, engine: EngineName, socket: &Path) -> Result<()> {
    let listener = blocking::listen(socket)?;
    server_user::allow(socket, Permission::ReadWrite)?;
    for _ in 0..THREAD_COUNT {
        let (listener, layout) = (listener.try_clone()?, layout.clone());
        std::thread::Builder::new()
            .name("server-requests".to_owned())
            .spawn(move || {
                blocking::serve(
                    &listener,
                    |stream| answer(stream, &layout, engine),
                    |error| tracing::debug!(%error, "server.disconnect"),
                );
            })?;
    }
    Ok(())
}

fn answer(stream: UnixStream, layout: &Layout, engine: EngineName) -> std::io::Result<()> {
    let mut connection = Connection::new(stream, REQUEST_LIMITS);
    let request = connection.receive_to_end().map_err(Into::into);
    let reply = request
        .and_then(|request| carry_out(&request, layout, engine))
        .unwrap_or_else(|error| Reply::Failed(control_api::Error::from(error).message));
    connection.send_bytes(&reply.encode())
}

fn carry_out(request: &[u8], layout: &Layout, engine: EngineName) -> Result<Reply> {
    match Request::decode(request).context("the request is invalid")? {
        Request::Open(path) => return Ok(open(layout, path)),
        Request::ReplaceAutoSettings { previous, next } => {
            ensure!(engine == EngineName::Postgresql, "only PostgreSQL has {AUTO_SETTINGS}");
            replace_auto_settings(layout, previous, next)?;
        }
        Request::Crash => kill_process(getpid(), Signal::KILL)?,
    }
    Ok(Reply::Done)
}

fn open(layout: &Layout, path: &Path) -> Reply {
    if let Err(error) = server_user::share_settings() {
        tracing::warn!(%error, "settings.share");
    }
    match tls_files::read(layout.directory(), path) {
        Ok((contents, is_private)) => Reply::File { is_private, contents },
        Err(error) if error.kind() == ErrorKind::NotFound => Reply::Missing,
        Err(error) => {
            tracing::debug!(?path, %error, "server.open: the server gets no copy");
            Reply::Done
        }
    }
}

fn replace_auto_settings(layout: &Layout, previous: &[u8], next: &[u8]) -> Result<()> {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    // `ALTER SYSTEM` never writes such a line. The daemons would read the file that it names, and put it into backups.
    ensure!(!has_include(next), "{AUTO_SETTINGS} may not include other files");
    let _turn = ONE_AT_A_TIME.lock().unwrap_or_else(PoisonError::into_inner);
    match layout.hosts_file().try_exists()? {
        true => maintenance::replace_auto_settings(layout, previous, next),
        false => Ok(io::replace_file(
            &layout.directory().join(AUTO_SETTINGS),
            next,
            io::Access::SameAcl,
        )?),
    }
}
