//! Where an instance of MySQL has its things.

use std::path::PathBuf;
use std::sync::Arc;

use crate::programs::Programs;
use crate::settings::Settings;

/// Where in the cluster's directory the library is that MySQL loads.
pub const LIBRARY: &str = "lib/borealis-mysql.so";
/// In an instance's folder: the server's Unix socket,
pub(crate) const SERVER_SOCKET: &str = "sockets/mysql";
/// the statements that it runs before the first client,
pub(crate) const INIT_FILE: &str = "temporary/init.sql";
/// the password of the account for maintenance,
pub(crate) const MAINTENANCE_PASSWORD: &str = "temporary/maintenance-password";
/// and the options that it started with, with those that reloads have applied since.
pub(crate) const APPLIED_OPTIONS: &str = "temporary/applied-options";

/// What follows from the cluster's directory.
#[derive(Clone)]
pub struct Config {
    /// Such as `instance-1`.
    pub name: String,
    /// The cluster's directory.
    pub directory: PathBuf,
    /// Where everything of this instance lives. All of it is disposable.
    pub folder: PathBuf,
    /// The server, and the programs beside it.
    pub programs: Programs,
    /// The memory from which the default size of the buffer pool follows.
    pub memory_bytes: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// Where MySQL listens: a loopback address,
    pub listen_address: String,
    /// and a port.
    pub port: u16,
    /// The file with the administrator's password.
    pub password_file: PathBuf,
    /// The volume has the password of the cluster that it was made from: the account gets its own before any client is let in.
    pub renews_password: bool,
    /// The cluster's certificate and its key. Without them, MySQL shows the one that it has generated.
    pub certificate: Option<[PathBuf; 2]>,
}

impl Config {
    /// The cluster's settings, as the files have them now.
    pub(crate) fn settings(&self) -> Result<Settings, String> {
        Settings::read(&self.programs, &self.directory, None)
    }
}
