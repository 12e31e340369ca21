//! Answers an isolated server on `run/NAME.server`. Any program that a database superuser runs can send these requests.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};
use compute_postgresql::settings_files::{AUTO_SETTINGS, has_include};
use control_api::engine::EngineName;
use rustix::process::{Signal, getpid, kill_process};
use server_user::acl::Permission;
use server_user::requests::{Reply, Request};

use crate::files::remove_file;
use crate::layout::Layout;
use crate::maintenance::{self, REQUEST_BYTES_MAX, REQUEST_TIMEOUT, RETRY_PAUSE};
use crate::settings_bundle::tls_files;

/// The postmaster must not wait for its files while `ALTER SYSTEM` waits for the metadata store.
const THREAD_COUNT: usize = 2;

/// Serves requests until the process ends.
pub(super) fn serve(layout: &Layout, engine: EngineName, socket: &Path) -> Result<()> {
    remove_file(socket)?;
    let listener = UnixListener::bind(socket).with_context(|| format!("listen on {}", socket.display()))?;
    server_user::allow(socket, Permission::ReadWrite)?;
    for _ in 0..THREAD_COUNT {
        let (listener, layout) = (listener.try_clone()?, layout.clone());
        std::thread::Builder::new()
            .name("server-requests".to_owned())
            .spawn(move || {
                for stream in listener.incoming() {
                    if let Err(error) = stream.and_then(|stream| answer(&stream, &layout, engine)) {
                        tracing::debug!(%error, "server.disconnect");
                        std::thread::sleep(RETRY_PAUSE);
                    }
                }
            })?;
    }
    Ok(())
}

fn answer(mut stream: &UnixStream, layout: &Layout, engine: EngineName) -> std::io::Result<()> {
    stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
    stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    let mut request = Vec::new();
    stream.take(REQUEST_BYTES_MAX).read_to_end(&mut request)?;
    let reply = carry_out(&request, layout, engine)
        .unwrap_or_else(|error| Reply::Failed(control_api::Error::from(error).message));
    stream.write_all(&reply.encode())
}

fn carry_out(request: &[u8], layout: &Layout, engine: EngineName) -> Result<Reply> {
    match Request::decode(request).context("the request is invalid or too large")? {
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
