//! The server, and what it says: its log goes where this process's log goes, and it tells its state as it would tell systemd.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, ExitStatus, Stdio};
use std::rc::Rc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use compute::Ended;
use rustix::process::{Pid, Signal, kill_process};
use supervision::{kill_until_gone, working_in};
use tokio::net::UnixDatagram;

/// In an instance's folder.
const STATE_SOCKET: &str = "sockets/state";
/// How long a server that was left behind may take to be gone.
const KILL_LIMIT: Duration = Duration::from_secs(30);

/// Kills what still works in a data directory; an error calls it `whose`.
pub fn kill_left_in(data: &Path, whose: &str) -> io::Result<()> {
    kill_until_gone(whose, KILL_LIMIT, || working_in(data))
}

/// Without its library the loader would only warn, and InnoDB would call its files damaged.
pub fn check_library(path: &Path) -> Result<(), Ended> {
    let mut magic = [0; 4];
    match File::open(path).and_then(|mut library| library.read_exact(&mut magic)) {
        Ok(()) if magic == *b"\x7fELF" => Ok(()),
        _ => Err(Ended::Refused(format!(
            "{} is missing or no library: `borealis down` and `borealis up` put it there",
            path.display()
        ))),
    }
}

/// Remembers which program has passed its check, so that a failover does not run it again.
#[derive(Default)]
pub struct CheckedProgram(Cell<Option<SystemTime>>);

impl CheckedProgram {
    /// An update within the series does not keep a running cluster from starting again. Another series would change its data for good.
    pub fn require<T>(&self, server: &Path, check: impl FnOnce() -> Result<T, String>) -> Result<(), Ended> {
        let changed = server.metadata().and_then(|file| file.modified()).ok();
        if changed.is_none() || changed != self.0.get() {
            check().map_err(|why| Ended::Refused(why.replace("\nhint: ", ";")))?;
        }
        self.0.set(changed);
        Ok(())
    }
}

/// `--name=path`.
pub fn path_argument(name: &str, path: &Path) -> OsString {
    OsString::from_iter([OsString::from(format!("--{name}=")), path.into()])
}

/// What the server tells of itself.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// It takes clients.
    Ready,
    /// It shuts down.
    Stopping,
}

/// The socket on which a server tells its states.
#[derive(Clone)]
pub struct States(Rc<UnixDatagram>);

/// `mariadbd` or `mysqld`.
pub struct ServerProcess {
    child: Child,
    states: States,
    /// Ends with the server, and has its first errors.
    log: Option<JoinHandle<Vec<String>>>,
}

impl ServerProcess {
    /// Call it from the main thread only. `forward` reads the log to its end, and returns its first errors.
    pub fn start(
        mut command: Command,
        folder: &Path,
        forward: fn(ChildStderr) -> Vec<String>,
    ) -> io::Result<ServerProcess> {
        let states = server_user::impersonate(|| UnixDatagram::bind(folder.join(STATE_SOCKET)))?;
        command.env("NOTIFY_SOCKET", folder.join(STATE_SOCKET));
        let mut child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        let log = child.stderr.take().map(|log| std::thread::spawn(move || forward(log)));
        Ok(ServerProcess {
            child,
            states: States(Rc::new(states)),
            log,
        })
    }

    /// Its process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Where it tells its states.
    pub fn states(&self) -> States {
        self.states.clone()
    }

    /// How it has ended, if it has.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.child.try_wait()
    }

    /// Asks it to end in order.
    pub fn stop(&mut self) -> io::Result<()> {
        match self.ended()? {
            // Nobody else gets its pid before it is collected.
            None => Ok(kill_process(Pid::from_child(&self.child), Signal::TERM)?),
            Some(_) => Ok(()),
        }
    }

    /// Returns when it is gone.
    pub fn kill(&mut self) -> io::Result<ExitStatus> {
        self.child.kill()?;
        self.child.wait()
    }

    /// The first errors of a server that is gone, and never started.
    pub fn errors(&mut self) -> Vec<String> {
        self.log.take().and_then(|log| log.join().ok()).unwrap_or_default()
    }
}

impl States {
    /// Its next state. Cancel-safe.
    pub async fn next(&self) -> io::Result<State> {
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
