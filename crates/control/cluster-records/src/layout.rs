//! What a cluster's directory looks like.

mod additional;
mod cluster;
mod format;
mod writers;

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use compute::config::Readers;
use control_api::{fail, require};

use crate::network::Network;
pub use additional::CLUSTERS_MAX;
pub use additional::{Additional, FIRST_NAME, Stage};
pub use cluster::{
    Cluster, ENDPOINTS_MAX, EndpointEntry, Exposure, InstanceEntry, Ports, ProxyEntry, Selection, StorageEntry,
    USUAL_TIER, WriterMode,
};

/// The file that names the administrator's account, unless that is the engine's usual one.
pub const ADMINISTRATOR: &str = "secrets/administrator";
/// Version of the whole directory, raised whenever the format of anything in it changes: so an older build refuses it before any
/// daemon starts.
pub const FORMAT_VERSION: u32 = 8;
/// The version in the top `cluster.json` once a cluster is encrypted. Such a directory must have a key file.
pub const ENCRYPTED_FORMAT_VERSION: u32 = 9;
/// The oldest version that `up` brings to [`FORMAT_VERSION`].
const FORMAT_VERSION_MIN: u32 = 2;

/// `sun_path` in `struct sockaddr_un`, less the final zero.
const SOCKET_PATH_BYTES_MAX: usize = 107;
/// The longest name of a socket below the cluster's directory.
const SOCKET_LONGEST: &str = "/instances/instance-9999/sockets/.s.PGSQL.65535";
/// The longest name of a cluster's directory.
pub const DIRECTORY_BYTES_MAX: usize = SOCKET_PATH_BYTES_MAX - SOCKET_LONGEST.len();

/// Paths in a cluster's directory.
#[derive(Clone, Debug)]
pub struct Layout {
    directory: PathBuf,
    /// Of a further cluster: the directory with the storage nodes, the control process and the agent; and its name and key.
    further: Option<(PathBuf, String, String)>,
}

/// Creates or replaces a file atomically and durably.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> Result<()> {
    io::replace_file(path, bytes, io::Access::Default).with_context(|| format!("write {}", path.display()))
}

impl Layout {
    /// The layout of a directory.
    pub fn new(directory: PathBuf) -> Layout {
        Layout {
            directory,
            further: None,
        }
    }

    /// The directory.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// What to say of a directory that this user may not read.
    pub fn of_somebody_else(&self) -> control_api::Error {
        control_api::error!(PermissionDenied, "{} belongs to another user", self.directory.display();
            "run borealis as the user who made the cluster, or as root; --dir names another directory")
    }

    /// Refuses a directory that PostgreSQL cannot work in because of its name: where sockets would have longer names than the
    /// kernel takes, and where one folder of libraries would be read as two.
    pub fn check_name(&self) -> Result<()> {
        let is_unfit = |letter: char| letter == ':' || letter.is_control();
        match self.directory.to_str() {
            None => {
                fail!(InvalidArgument, "the name of {} is not UTF-8", self.directory.display(); "name another directory with --dir")
            }
            Some(name) if name.contains(is_unfit) => {
                fail!(InvalidArgument, "{name:?} has a colon or a control character in its name, which PostgreSQL's list of library folders cannot \
                 have"; "name another directory with --dir, or rename this one")
            }
            Some(_) => {}
        }
        let surplus = self.directory.as_os_str().len().saturating_sub(DIRECTORY_BYTES_MAX);
        if surplus != 0 {
            fail!(InvalidArgument, "{} is {surplus} bytes too long: the kernel takes sockets of {SOCKET_PATH_BYTES_MAX} bytes at most", self.directory.display(); "name a \
                 shorter directory with --dir");
        }
        Ok(())
    }

    /// Which instances are readers: the cluster's file is read whenever an instance asks.
    pub fn readers(&self) -> Readers {
        let layout = self.clone();
        Readers::known_to(move || match Cluster::load(&layout) {
            Ok(cluster) => Ok(cluster
                .readers()
                .filter(|one| cluster.is_reader(one))
                .map(|reader| reader.name.clone())
                .collect()),
            Err(error) => Err(std::io::Error::other(format!("{error:#}"))),
        })
    }

    /// What the cluster is made of.
    pub fn cluster_file(&self) -> PathBuf {
        self.directory.join("cluster.json")
    }

    /// The list of the hosts, which a single host does not have.
    pub fn hosts_file(&self) -> PathBuf {
        self.home().directory.join("hosts.json")
    }

    /// The local models, which the clusters of this host share.
    pub fn models_folder(&self) -> PathBuf {
        self.home().directory().join("models")
    }

    /// The folder that has a folder for each instance.
    pub fn instances_folder(&self) -> PathBuf {
        self.directory.join("instances")
    }

    /// A daemon's settings.
    pub fn config_file(&self, name: &str) -> PathBuf {
        self.directory.join("config").join(format!("{name}.json"))
    }

    /// A daemon's log.
    pub fn log_file(&self, name: &str) -> PathBuf {
        self.directory.join("log").join(format!("{name}.log"))
    }

    /// What a daemon wrote to standard error: panics, mostly.
    pub fn error_file(&self, name: &str) -> PathBuf {
        self.directory.join("log").join(format!("{name}.err"))
    }

    /// Held locked by the one agent, for as long as it lives.
    pub fn agent_lock(&self) -> PathBuf {
        self.home().directory.join("run/agent.lock")
    }

    /// A daemon's pid and start time.
    pub fn pid_file(&self, name: &str) -> PathBuf {
        self.directory.join("run").join(format!("{name}.pid"))
    }

    /// The agent's socket.
    pub fn agent_socket(&self) -> PathBuf {
        self.home().directory.join("run/agent.sock")
    }

    /// Where the cluster endpoint remembers who the writer is.
    pub fn writer_file(&self) -> PathBuf {
        self.directory.join("run/writer")
    }

    /// The control process's socket.
    pub fn control_socket(&self) -> PathBuf {
        self.home().directory.join("run/control.sock")
    }

    /// Where an instance feeds readers while it is the writer.
    pub fn feed_socket(&self, name: &str) -> PathBuf {
        compute::config::feed_socket(&self.status_socket(name), name)
    }

    /// Where an instance tells its status.
    pub fn status_socket(&self, name: &str) -> PathBuf {
        self.directory.join("run").join(format!("{name}.status"))
    }

    /// The metadata store.
    pub fn metadata_file(&self) -> PathBuf {
        self.home().directory.join("control/metadata.redb")
    }

    /// Refuses a copy of a directory or an older format, which only `up` may change.
    pub fn require_started_here(&self) -> Result<()> {
        let home = self.home();
        let first = Cluster::load(&home)?;
        let here = crate::place::Place::of(&home.directory)?;
        require!(first.is_current() && first.place.is_some_and(|place| place.is_same_file(&here)),
            NotRunning, "this release has not started {} yet", home.directory.display(); "`borealis up` starts it");
        Ok(())
    }

    /// The metadata store, for records. It is refused in a copy or an older format, which only `up` may change.
    pub fn store(&self) -> Result<metadata_store::Connection> {
        self.require_started_here()?;
        let home = self.home();
        // Root opens the file itself while the control process is stopped, and must not follow a link to another user's database.
        let owner = |path: &Path| path.metadata().map(|file| file.uid()).ok();
        let is_foreign = owner(&self.metadata_file()).is_some_and(|user| Some(user) != owner(&home.directory));
        require!(
            !(is_foreign && rustix::process::geteuid().is_root()),
            PermissionDenied,
            "{} does not belong to the owner of the directory",
            self.metadata_file().display()
        );
        let control = supervision::Process::from_file(&home.pid_file("control"), &home.directory);
        require!(!control.is_some_and(|control| control.is_stopped()),
            Unavailable, "the control process is paused"; "`borealis start control` resumes it");
        if home.directory.join("hosts.json").exists() {
            return Ok(metadata_store::Connection::without_file(&self.control_socket()));
        }
        Ok(metadata_store::Connection::new(
            &self.control_socket(),
            &self.metadata_file(),
        ))
    }

    /// What the daemons of all clusters in the directory know each other by.
    pub fn cluster_secret_file(&self) -> PathBuf {
        self.home().secret_file("cluster")
    }

    /// The default backup store of a single host, until the operator sets another.
    pub fn backups_folder(&self) -> PathBuf {
        self.home().directory.join("backups")
    }

    /// A secret.
    pub fn secret_file(&self, name: &str) -> PathBuf {
        self.directory.join("secrets").join(name)
    }

    /// The account that has the stored password. The database decides its name, and the agent records an unusual one.
    pub fn administrator(&self) -> Result<String> {
        let path = self.directory.join(ADMINISTRATOR);
        match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                Ok(Cluster::load(self)?.engine.administrator().to_owned())
            }
            name => Ok(name
                .with_context(|| format!("read {}", path.display()))?
                .trim()
                .to_owned()),
        }
    }

    /// Password of the superuser.
    pub fn password(&self) -> Result<String> {
        let path = self.secret_file("password");
        let password = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        Ok(password.trim().to_owned())
    }

    /// The remote access settings, which all clusters of the directory share.
    pub fn network(&self) -> Result<Network> {
        Network::load(&self.home().directory)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_a_name_that_postgresql_can_take() {
        let check = |name: &str| Layout::new(PathBuf::from(name)).check_name();
        check("/srv/it's a \"copy\", 100 % schön").expect("whatever people write");
        let long = format!("/{}", "a".repeat(100));
        for name in ["/srv/12:30", "/srv/two\nlines", &long] {
            let refused = check(name).expect_err(name).to_string();
            assert!(refused.contains("hint:"), "{refused}");
        }
    }

    #[test]
    fn another_format_is_refused_with_both_versions_and_a_missing_cluster_with_a_way_out() {
        let directory = std::env::temp_dir().join(format!("borealis-layout-{}", std::process::id()));
        std::fs::create_dir_all(&directory).expect("a temporary folder");
        let layout = Layout::new(directory.clone());
        let missing = Cluster::load(&layout).expect_err("nothing is there").to_string();
        assert!(missing.contains("no cluster") && missing.contains("hint:"), "{missing}");
        let newer = ENCRYPTED_FORMAT_VERSION + 1;
        std::fs::write(
            layout.cluster_file(),
            format!("{{\"format_version\": {newer}, \"moons\": 3}}"),
        )
        .expect("a file");
        let refused = Cluster::load(&layout).expect_err("a newer format").to_string();
        assert!(refused.contains(&format!("version {newer}")), "{refused}");
        assert!(refused.contains(&format!("to {ENCRYPTED_FORMAT_VERSION}")), "{refused}");
        std::fs::remove_dir_all(directory).expect("it is ours");
    }
}
