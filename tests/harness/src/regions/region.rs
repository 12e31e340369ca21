//! One region: its hosts, its endpoints, and its view of the global database.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use global_state::protocol::{Reply, Request, SOCKET_EXTENSION};
use global_state::report::{Report, State, View};
use serde_json::Value;

use crate::hosts::{Host, Network, PORT};

/// The file on each host's disk that names a crash point.
pub(super) const CRASH_FILE: &str = "crash/point";
const VIEW_TIMEOUT: Duration = Duration::from_secs(3);

/// A region. It dereferences to the [`Network`] of its own hosts, so `sql`, `status` and ledgers use only those.
#[derive(Clone)]
pub struct Region {
    pub(super) name: &'static str,
    pub(super) network: Network,
}

impl std::ops::Deref for Region {
    type Target = Network;

    fn deref(&self) -> &Network {
        &self.network
    }
}

impl Region {
    /// `us`, `eu` or `ap`.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Its first connected member, or else its first host.
    pub fn host(&self) -> Host {
        self.connected_members()
            .next()
            .unwrap_or_else(|| self.hosts().remove(0))
    }

    /// Runs a command that must succeed, and returns its output.
    pub fn borealis(&self, arguments: &[&str]) -> Result<String> {
        self.host()
            .borealis(arguments)
            .with_context(|| format!("in {}", self.name))
    }

    /// The same with `--json`.
    pub fn json(&self, arguments: &[&str]) -> Result<Value> {
        Ok(serde_json::from_str(
            &self.borealis(&[arguments, &["--json"]].concat())?,
        )?)
    }

    /// Runs a command that must fail, and returns its error message.
    pub fn refusal(&self, arguments: &[&str]) -> Result<String> {
        self.host().refusal(arguments)
    }

    /// Runs `borealis global invite`, and returns the arguments of the command that it prints.
    pub fn invite(&self, other: &Region) -> Result<Vec<String>> {
        let invitation = self.json(&["global", "invite", other.name, "--region", self.name])?;
        let command = invitation["command"].as_str().context("the command to join")?;
        Ok(command.split_whitespace().skip(1).map(str::to_owned).collect())
    }

    /// Runs `borealis global join` with a new invitation from the primary region.
    pub fn join(&self, primary: &Region, arguments: &[&str]) -> Result<String> {
        self.join_with(&primary.invite(self)?, arguments)
    }

    /// The same with the result of [`Region::invite`]. The error contains the message of a refusal.
    pub fn join_with(&self, invitation: &[String], arguments: &[&str]) -> Result<String> {
        let command = invitation.iter().map(String::as_str).chain(arguments.iter().copied());
        self.host().install(&Vec::from_iter(command))
    }

    /// Adds a host in each of the other two zones, and waits until any host may fail.
    pub fn grow_to_three_hosts(&self) -> Result<()> {
        for zone in ["b", "c"] {
            self.add_host(zone)?.join(&self.host(), &[])?;
        }
        self.wait_until_redundant()
    }

    /// Runs statements at the reader endpoint.
    pub fn read(&self, statements: &str) -> Result<String> {
        self.host().sql_at(PORT + 1, statements)
    }

    /// The number of rows and a hash of a PostgreSQL table, from the reader endpoint.
    pub fn checksum(&self, table: &str) -> Result<String> {
        self.read(&checksum_query(table))
    }

    /// `borealis global --json`.
    pub fn global(&self) -> Result<Value> {
        self.json(&["global"])
    }

    /// The view of the instance that holds the first cluster's epoch. It starts no process, so it can be polled.
    pub fn view(&self) -> Result<View> {
        let mut view = Err(anyhow!("no instance is running"));
        for entry in std::fs::read_dir(self.host().directory().join("run"))? {
            let path = entry?.path();
            if path.extension().is_some_and(|kind| kind == SOCKET_EXTENSION) {
                view = view.or_else(|_| request_view(&path));
            }
        }
        view.with_context(|| format!("the view of {}", self.name))
    }

    /// What it reports about itself.
    pub fn report(&self) -> Result<Report> {
        let own = self.view()?.regions.remove(self.name);
        own.and_then(|own| own.report).context("a region's own report")
    }

    /// Waits until it reports this state.
    pub fn wait_for_state(&self, state: State) -> Result<()> {
        self.wait_for(&format!("the state {state:?} in {}", self.name), || {
            let report = self.report()?;
            ensure!(report.state == state, "{report:?}");
            Ok(true)
        })
    }

    /// Waits until it streams the primary's term and has all log that is durable now, and until the primary knows that.
    pub fn wait_until_caught_up(&self, primary: &Region) -> Result<()> {
        primary.wait_for_state(State::Writing)?;
        let Report { term, durable, .. } = primary.report()?;
        let what = format!("{} to stream the term {term} up to {durable}", self.name);
        self.wait_for(&what, || {
            for observer in [self, primary] {
                let seen = observer.view()?.regions.remove(self.name).unwrap_or_default();
                let is_current = |report: &Report| {
                    (report.state, report.term) == (State::Streaming, term) && durable <= report.durable
                };
                ensure!(
                    seen.is_reachable && seen.report.as_ref().is_some_and(is_current),
                    "{} sees {seen:?}",
                    observer.name
                );
            }
            Ok(true)
        })
    }

    /// The same, and waits until its PostgreSQL reader has the same rows in a table as the primary's writer.
    pub fn wait_until_equal(&self, primary: &Region, table: &str) -> Result<()> {
        self.wait_until_caught_up(primary)?;
        self.wait_for(&format!("the rows of {table} in {}", self.name), || {
            let (expected, found) = (primary.sql(&checksum_query(table))?, self.checksum(table)?);
            ensure!(expected == found, "it has {found} instead of {expected}");
            Ok(true)
        })
    }

    /// Disconnects all its hosts, and kills their processes. The disks stay.
    pub fn kill(&self) -> Result<()> {
        self.connected_members().try_for_each(|host| host.cut())?;
        self.hosts().iter().try_for_each(Host::kill)
    }

    /// The same, and erases the disks.
    pub fn destroy(&self) -> Result<()> {
        self.kill()?;
        self.hosts().iter().try_for_each(Host::destroy)
    }

    /// Reboots all hosts that have a directory at once, because `borealis up` needs a majority of them.
    pub fn reboot(&self) -> Result<()> {
        self.kill()?;
        std::thread::scope(|scope| {
            let hosts = self.hosts().into_iter().filter(|host| host.directory().exists());
            let threads = Vec::from_iter(hosts.map(|host| scope.spawn(move || host.reboot())));
            threads
                .into_iter()
                .try_for_each(|thread| thread.join().map_err(|_| anyhow!("a reboot panicked"))?)
        })
    }

    /// Shifts the wall clock of the programs that start on its present hosts from now on.
    pub fn set_clock_offset(&self, seconds: i64) -> Result<()> {
        self.hosts().iter().try_for_each(|host| host.set_clock_offset(seconds))
    }

    /// The first process on each host to reach this crash point kills itself.
    pub fn crash_at(&self, point: &str) -> Result<()> {
        crash_check::expect_restart(crash_check::INSTANCES);
        for file in self.crash_files() {
            let folder = file.with_file_name("");
            std::fs::create_dir_all(&folder)?;
            // The daemons' user removes the file.
            std::fs::set_permissions(folder, PermissionsExt::from_mode(0o777))?;
            std::fs::write(file, point)?;
        }
        Ok(())
    }

    /// Waits until a process has reached the point of [`Region::crash_at`].
    pub fn wait_for_crash(&self) -> Result<()> {
        self.wait_for("the crash point", || Ok(self.crash_files().any(|file| !file.exists())))
    }

    fn crash_files(&self) -> impl Iterator<Item = PathBuf> {
        self.hosts().into_iter().map(|host| host.disk().join(CRASH_FILE))
    }
}

fn checksum_query(table: &str) -> String {
    format!("SELECT count(*), sum(hashtextextended(whole_row::text, 0)) FROM {table} whole_row")
}

fn request_view(path: &Path) -> Result<View> {
    let (mut socket, mut line) = (UnixStream::connect(path)?, String::new());
    socket.set_read_timeout(Some(VIEW_TIMEOUT))?;
    writeln!(socket, "{}", serde_json::to_string(&Request::View)?)?;
    BufReader::new(socket).read_line(&mut line)?;
    serde_json::from_str::<Reply>(&line)??.context("the cluster is not part of a global database")
}
