//! `mariadbd`, and what it says: its log goes where this process's log goes, and it tells its state as it would tell systemd.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::rc::Rc;
use std::thread::JoinHandle;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use supervision::{kill_until_gone, working_in};
use tokio::net::UnixDatagram;

use crate::server_log::forward;

/// In an instance's folder.
const STATE_SOCKET: &str = "sockets/state";
/// How long a server that was left behind may take to be gone.
const KILL_LIMIT: Duration = Duration::from_secs(30);

/// Kills what still works in a data directory; an error calls it `whose`.
pub(crate) fn kill_left_in(data: &Path, whose: &str) -> io::Result<()> {
    kill_until_gone(whose, KILL_LIMIT, || working_in(data))
}

/// `--name=path`.
pub(crate) fn path_argument(name: &str, path: &Path) -> OsString {
    OsString::from_iter([OsString::from(format!("--{name}=")), path.into()])
}

/// What MariaDB tells of itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum State {
    Ready,
    Stopping,
}

/// The socket on which a server tells its states.
#[derive(Clone)]
pub(crate) struct States(Rc<UnixDatagram>);

pub(crate) struct Mariadbd {
    child: Child,
    states: States,
    /// Ends with the server, and has its first errors.
    log: Option<JoinHandle<Vec<String>>>,
}

impl Mariadbd {
    /// Call it from the main thread only.
    pub(crate) fn start(mut command: Command, folder: &Path) -> io::Result<Mariadbd> {
        let states = server_user::impersonate(|| UnixDatagram::bind(folder.join(STATE_SOCKET)))?;
        command.env("NOTIFY_SOCKET", folder.join(STATE_SOCKET));
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let log = child.stderr.take().map(|log| std::thread::spawn(|| forward(log)));
        Ok(Mariadbd {
            child,
            states: States(Rc::new(states)),
            log,
        })
    }

    pub(crate) fn pid(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn states(&self) -> States {
        self.states.clone()
    }

    pub(crate) fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Asks it to end in order.
    pub(crate) fn stop(&mut self) -> io::Result<()> {
        match self.ended()? {
            // Nobody else gets its pid before it is collected.
            None => Ok(kill_process(Pid::from_child(&self.child), Signal::TERM)?),
            Some(_) => Ok(()),
        }
    }

    /// Returns when it is gone.
    pub(crate) fn kill(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }

    /// The first errors of a server that is gone, and never started.
    pub(crate) fn errors(&mut self) -> Vec<String> {
        self.log.take().and_then(|log| log.join().ok()).unwrap_or_default()
    }
}

impl States {
    /// Its next state. Cancel-safe.
    pub(crate) async fn next(&self) -> io::Result<State> {
        let mut notice = [0; 1024];
        loop {
            let count = self.0.recv(&mut notice).await?;
            for line in notice[..count].split(|byte| *byte == b'\n') {
                match line {
                    b"READY=1" => return Ok(State::Ready),
                    b"STOPPING=1" => return Ok(State::Stopping),
                    _ => {}
                }
            }
        }
    }
}
