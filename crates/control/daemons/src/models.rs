//! Starts an instance's model gateway when its database server connects, and records what the gateway reports.
//!
//! The instance process owns the listening socket, and passes it to each gateway as its standard input.
//!
//! Invariants:
//! - The instance process chooses the cluster whose registrations apply. It reads nothing that the server sends.
//! - A call that waits for a gateway that cannot start gets an error.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster_config::shared_files::INTEGRATIONS;
use cluster_records::layout::Layout;
use compute::metrics;
use model_gateway::config::{Config, IDLE_TIMEOUT};
use model_gateway::{CallReport, Report};
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};
use server_user::namespace::{self, CapabilitySet};
use service_messages::Class;

use crate::server_socket;

/// The argument of `borealis role` that runs a model gateway.
pub const ROLE: &str = "model-gateway";
/// The pause after a gateway has failed to start.
const RESTART_PAUSE: Duration = Duration::from_millis(100);

/// Runs the gateway of the instance process that has started this one, until it is idle.
pub fn run_gateway(layout: &Layout) -> Result<()> {
    rustix::thread::set_name(c"borealis")?;
    if namespace::is_entered() {
        namespace::keep_only(CapabilitySet::empty())?;
    }
    let config = Config {
        registry_file: layout.directory().join(INTEGRATIONS),
        models_folder: layout.models_folder(),
        idle_timeout: IDLE_TIMEOUT,
    };
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    let reports = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    model_gateway::serve(&config, &listener, &reports).context("accept the server's connections")
}

/// Serves the socket in an instance's folder until the process ends.
pub(crate) fn serve(layout: &Layout, folder: &Path, instance: &str) -> Result<()> {
    let listener = server_socket::listen(folder, service_messages::SOCKET)?;
    listener.set_nonblocking(true)?;
    let (layout, instance) = (layout.clone(), instance.to_owned());
    let supervise = move || {
        loop {
            if let Err(error) = supervise_one(&layout, &instance, &listener) {
                tracing::warn!("model_gateway.start: {error:#}");
                model_gateway::refuse_waiting(&listener);
                std::thread::sleep(RESTART_PAUSE);
            }
        }
    };
    std::thread::Builder::new().name(ROLE.to_owned()).spawn(supervise)?;
    Ok(())
}

/// Waits for a connection, starts a gateway, and returns when that has exited. It is an error if it served nothing.
fn supervise_one(layout: &Layout, instance: &str, listener: &UnixListener) -> Result<()> {
    retry_on_intr(|| poll(&mut [PollFd::new(listener, PollFlags::IN)], None))?;
    let (reports, output) = io::pipe()?;
    // This path names the instance's own version, even after an upgrade has replaced the file.
    let mut gateway = Command::new("/proc/self/exe")
        .arg0("borealis")
        .args(["role", ROLE, instance])
        .args(layout.arguments())
        .stdin(OwnedFd::from(listener.try_clone()?))
        .stdout(output.try_clone()?)
        .stderr(output)
        .spawn()
        .context("start the process")?;
    tracing::info!(pid = gateway.id(), "model_gateway.start");
    metrics::GATEWAY_STARTS.increment();
    let mut has_served = false;
    for line in BufReader::new(reports).split(b'\n').map_while(Result::ok) {
        match serde_json::from_slice(&line) {
            Ok(Report::Serving) => has_served = true,
            Ok(Report::Call(call)) => record(call),
            Err(_) => tracing::warn!(text = &*String::from_utf8_lossy(&line), "model_gateway.output"),
        }
    }
    // When PostgreSQL ends, the instance process kills and collects all its descendants, so a signal need not be a fault.
    let status = match gateway.wait() {
        Err(error) if Errno::from_io_error(&error) == Some(Errno::CHILD) => "ended with the server".to_owned(),
        status => status?.to_string(),
    };
    ensure!(has_served, "it accepted no connection ({status})");
    tracing::info!(status, "model_gateway.end");
    Ok(())
}

fn record(call: CallReport) {
    metrics::GATEWAY_CALLS.add(call.kind as usize, 1);
    metrics::GATEWAY_CALL_SECONDS.observe_duration(call.duration);
    metrics::GATEWAY_ROWS.add(call.rows_count);
    metrics::GATEWAY_REQUESTS.add(call.requests_count);
    metrics::GATEWAY_RETRIES.add(call.retries_count);
    if let Some(failure) = call.failure.filter(|failure| failure.class != Class::Cancelled) {
        metrics::GATEWAY_FAILURES.add(call.kind as usize, 1);
        tracing::warn!(kind = ?call.kind, class = ?failure.class, error = failure.message, "model_gateway.call");
    }
}
