//! Accepts the database server's connections, each on a thread of its own.
//!
//! Invariant: the gateway is idle only while it has no connection. One that arrives during its exit stays in the listener's queue,
//! which belongs to the instance process, and starts the next gateway.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::retry_on_intr;
use service_messages::{Class, Failure};

use crate::config::{CALLS_MAX, Config};
use crate::dispatch::Dispatcher;
use crate::peer::Peer;
use crate::report::Report;

/// How often the gateway checks whether it is idle.
const IDLE_INTERVAL: Timespec = Timespec { tv_sec: 1, tv_nsec: 0 };
/// The pause after a connection could not be accepted, for example when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

struct Gateway {
    dispatcher: Dispatcher,
    reports: Mutex<File>,
}

/// Serves a non-blocking listener, and writes [`Report`]s to a pipe. Returns when the gateway is idle, or when the pipe's reader has
/// exited. The process must then exit too.
pub fn serve(config: &Config, listener: &UnixListener, reports: &File) -> io::Result<()> {
    let gateway = Arc::new(Gateway {
        dispatcher: Dispatcher::new(config),
        reports: Mutex::new(reports.try_clone()?),
    });
    let (mut active_at, mut is_serving) = (Instant::now(), false);
    loop {
        let mut watched = [
            PollFd::new(listener, PollFlags::IN),
            PollFd::new(reports, PollFlags::empty()),
        ];
        retry_on_intr(|| poll(&mut watched, Some(&IDLE_INTERVAL)))?;
        if !watched[1].revents().is_empty() {
            return Ok(());
        }
        // The thread of each call has one reference.
        let calls_count = Arc::strong_count(&gateway) - 1;
        match listener.accept() {
            Ok((stream, _)) if CALLS_MAX <= calls_count => Peer::new(stream).refuse(&overloaded(calls_count)),
            Ok((stream, _)) => {
                if !std::mem::replace(&mut is_serving, true) {
                    gateway.report(&Report::Serving);
                }
                let (peer, gateway) = (Peer::new(stream), gateway.clone());
                let own = peer.clone();
                if std::thread::Builder::new().spawn(move || gateway.answer(own)).is_err() {
                    peer.refuse(&overloaded(calls_count));
                }
            }
            Err(_) if 0 < calls_count && !watched[0].revents().is_empty() => std::thread::sleep(ACCEPT_PAUSE),
            Err(_) if 0 < calls_count => {}
            Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
            Err(_) if active_at.elapsed() < config.idle_timeout => continue,
            Err(_) => return Ok(()),
        }
        active_at = Instant::now();
    }
}

/// Fails the calls that wait in a non-blocking listener for a gateway that could not start.
pub fn refuse_waiting(listener: &UnixListener) {
    let failure = Failure::new(Class::Unavailable, "the model gateway could not start")
        .hint("`borealis logs` shows the reason in the instance's log.");
    for stream in listener.incoming().map_while(Result::ok).take(CALLS_MAX) {
        Peer::new(stream).refuse(&failure);
    }
}

impl Gateway {
    fn answer(&self, mut peer: Peer) {
        match peer.receive_request() {
            Ok(request) => self.report(&Report::Call(self.dispatcher.answer(peer, request))),
            Err(failure) => peer.refuse(&failure),
        }
    }

    fn report(&self, report: &Report) {
        let line = serde_json::to_string(report).expect("a report is plain data") + "\n";
        // The write fails only after the instance process has exited, which `serve` notices.
        let _ = self
            .reports
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .write_all(line.as_bytes());
    }
}

fn overloaded(calls_count: usize) -> Failure {
    Failure::new(
        Class::Throttled,
        format!("the model gateway already has {calls_count} calls in progress"),
    )
    .hint("Try again later, or use fewer sessions at a time.")
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use service_messages::Connection;

    use super::*;

    #[test]
    fn the_gateway_exits_when_it_is_idle_or_its_instance_has_exited() -> io::Result<()> {
        let socket = std::env::temp_dir().join(format!("borealis-model-gateway-{}", std::process::id()));
        let (listener, (reader, writer)) = (UnixListener::bind(&socket)?, io::pipe()?);
        listener.set_nonblocking(true)?;
        let reports = File::from(OwnedFd::from(writer));
        let serve = |idle_timeout| {
            let (registry_file, models_folder) = (socket.with_extension("json"), socket.with_extension("models"));
            serve(
                &Config {
                    registry_file,
                    models_folder,
                    idle_timeout,
                },
                &listener,
                &reports,
            )
        };
        let connection = Connection::open(&socket, |_, _| Ok(())).expect("the listener has a queue");
        std::thread::scope(|scope| {
            let gateway = scope.spawn(|| serve(Duration::ZERO));
            std::thread::sleep(Duration::from_millis(1500));
            assert!(!gateway.is_finished(), "it has a connection");
            let failure = connection
                .invoke_endpoint("fraud", Vec::new())
                .expect_err("nothing is registered");
            assert_eq!(failure.class, Class::NotFound);
            gateway.join().expect("it does not panic")
        })?;
        drop(reader);
        serve(Duration::MAX)?;
        std::fs::remove_file(socket)
    }
}
