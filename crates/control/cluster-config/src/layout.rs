//! What a cluster's directory looks like.

mod further;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::engine_name::EngineFacts;
use anyhow::{Context, Result, bail};
use compute::config::Readers;
use node_link::Addresses;
use serde::{Deserialize, Serialize};

use crate::engine_name::EngineName;
use crate::network::Network;
use crate::place::Place;
pub use further::CLUSTERS_MAX;
pub use further::{FIRST_NAME, Further, Stage};

/// Version of the whole directory, raised whenever the format of anything in it changes: so an older build refuses it before any
/// daemon starts.
pub const FORMAT_VERSION: u32 = 5;
/// The oldest version that `up` brings to [`FORMAT_VERSION`].
const FORMAT_VERSION_MIN: u32 = 2;

/// Names the folder of PostgreSQL's programs, in the environment.
pub const POSTGRESQL_BIN: &str = "BOREALIS_POSTGRESQL_BIN";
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

/// `DIR/cluster.json`: what the cluster is made of.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cluster {
    /// [`FORMAT_VERSION`].
    pub format_version: u32,
    /// Identity of the cluster.
    pub cluster: String,
    /// What it runs.
    #[serde(default, skip_serializing_if = "EngineName::is_usual")]
    pub engine: EngineName,
    /// Port of the cluster endpoint.
    pub port: u16,
    /// The storage nodes.
    pub storage: Vec<StorageEntry>,
    /// The instances, oldest first.
    pub instances: Vec<InstanceEntry>,
    /// Port of the reader endpoint, from the first reader on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reader_port: Option<u16>,
    /// Endpoints that people have named.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub endpoints: Vec<EndpointEntry>,
    /// What is to stay down until it is started by name.
    pub stopped: Vec<String>,
    /// Where each daemon tells its metrics, by its name: a loopback address and port. The agent chooses one for each daemon that has none.
    #[serde(default)]
    pub metrics: BTreeMap<String, String>,
    /// Where ports of daemons are chosen; if nobody says, anywhere that no outgoing connection gets one by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ports: Option<Ports>,
    /// The directory, as it was when the cluster was started last: a copy is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub place: Option<Place>,
    /// It runs no PostgreSQL and has no endpoints until `cluster start`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stopped: bool,
    /// What only further clusters have. Their storage nodes are the first cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub further: Option<Further>,
    /// Where it was loaded from.
    #[serde(skip)]
    pub layout: Option<Layout>,
}

/// A range of ports.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ports {
    /// The lowest.
    pub first: u16,
    /// The highest, not below the first.
    pub last: u16,
}

/// A storage node.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StorageEntry {
    /// Such as `storage-1`.
    pub name: String,
    /// `a`, `b` or `c`.
    pub zone: String,
    /// Its port.
    pub port: u16,
}

/// An instance.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InstanceEntry {
    /// Such as `instance-1`.
    pub name: String,
    /// Port of its PostgreSQL.
    pub port: u16,
    /// Another instance is the writer now: it is not started again.
    pub retired: bool,
    /// It follows the writer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reader: bool,
    /// Readers of lower tiers become the writer first; [`USUAL_TIER`] if none was named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tier: Option<u8>,
}

/// The promotion tier of an instance for which none was named.
pub const USUAL_TIER: u8 = 1;
/// The last promotion tier.
pub const TIER_MAX: u8 = 15;
/// Endpoints that people may name.
pub const ENDPOINTS_MAX: usize = 32;

/// A custom endpoint.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndpointEntry {
    /// As its maker called it.
    pub name: String,
    /// Its port.
    pub port: u16,
    /// Who takes its clients.
    pub members: Selection,
}

/// Some of the instances, in whichever role they are.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Selection {
    /// These.
    Only(Vec<String>),
    /// All others, also those that are added later.
    Except(Vec<String>),
}

impl Selection {
    /// Whether an instance is among them.
    pub fn has(&self, name: &String) -> bool {
        match self {
            Selection::Only(names) => names.contains(name),
            Selection::Except(names) => !names.contains(name),
        }
    }

    /// The instances that it names.
    pub fn names(&mut self) -> &mut Vec<String> {
        let (Selection::Only(names) | Selection::Except(names)) = self;
        names
    }
}

impl Cluster {
    /// Reads it; an error that says what to do if there is none, or one of another build.
    pub fn load(layout: &Layout) -> Result<Cluster> {
        let path = layout.cluster_file();
        let text = match std::fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => bail!(
                "there is no cluster in {}\nhint:  `borealis up` makes one; --dir names another directory",
                layout.directory().display()
            ),
            Err(error) if error.kind() == ErrorKind::PermissionDenied => bail!(layout.of_somebody_else()),
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        };
        #[derive(Deserialize)]
        struct Version {
            format_version: u32,
        }
        let Version { format_version } =
            serde_json::from_str(&text).with_context(|| format!("{} cannot be understood", path.display()))?;
        if !(FORMAT_VERSION_MIN..=FORMAT_VERSION).contains(&format_version) {
            bail!(
                "{} has format version {format_version}, this build reads versions {FORMAT_VERSION_MIN} to \
                 {FORMAT_VERSION}\nhint:  start it with the build that made it, which can move the data with pg_dump; --dir names another directory for a new cluster",
                layout.directory().display()
            );
        }
        let cluster =
            serde_json::from_str(&text).with_context(|| format!("{} cannot be understood", path.display()))?;
        let layout = Some(layout.clone());
        Ok(Cluster { layout, ..cluster })
    }

    /// Writes it.
    pub fn store(&self, layout: &Layout) -> Result<()> {
        write_atomically(&layout.cluster_file(), &serde_json::to_vec_pretty(self)?)
    }

    /// Whether `up` of this build has seen it: else its daemons are still to be those of an earlier one.
    pub fn is_current(&self) -> bool {
        self.format_version == FORMAT_VERSION
    }

    /// Whether it knows its place and marks what is being written, as it does from version 3 on.
    pub fn is_movable(&self) -> bool {
        3 <= self.format_version
    }

    /// The writer.
    pub fn writer(&self) -> Option<&InstanceEntry> {
        self.instances
            .iter()
            .rev()
            .find(|instance| !instance.retired && !instance.reader)
    }

    /// The readers.
    pub fn readers(&self) -> impl Iterator<Item = &InstanceEntry> {
        self.instances.iter().filter(|instance| instance.reader)
    }
}

impl StorageEntry {
    /// Where it listens.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }
}

/// Writes a file under another name first, so that nobody ever reads half of it. It is synced, and so is its name.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> Result<()> {
    let next = path.with_extension("next");
    std::fs::write(&next, bytes).with_context(|| format!("write {}", next.display()))?;
    std::fs::File::open(&next)
        .and_then(|file| file.sync_all())
        .with_context(|| format!("sync {}", next.display()))?;
    std::fs::rename(&next, path).with_context(|| format!("rename {}", next.display()))?;
    let folder = path.parent().context("a file has a folder")?;
    std::fs::File::open(folder)
        .and_then(|folder| folder.sync_all())
        .with_context(|| format!("sync {}", folder.display()))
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
            None => bail!(
                "the name of {} is not UTF-8\nhint:  name another directory with --dir",
                self.directory.display()
            ),
            Some(name) if name.contains(is_unfit) => bail!(
                "{name:?} has a colon or a control character in its name, which PostgreSQL's list of library folders cannot \
                 have\nhint:  name another directory with --dir, or rename this one"
            ),
            Some(_) => {}
        }
        let surplus = self.directory.as_os_str().len().saturating_sub(DIRECTORY_BYTES_MAX);
        if surplus != 0 {
            bail!(
                "{} is {surplus} bytes too long: the kernel takes sockets of {SOCKET_PATH_BYTES_MAX} bytes at most\nhint:  name a \
                 shorter directory with --dir",
                self.directory.display()
            );
        }
        Ok(())
    }

    /// Where the storage nodes listen: the cluster's file is read whenever a link asks.
    pub fn addresses(&self) -> Addresses {
        let layout = self.home();
        Addresses::known_to(move |node| match Cluster::load(&layout) {
            Ok(cluster) => {
                let entry = cluster.storage.iter().find(|entry| entry.name == node);
                entry.map(StorageEntry::address)
            }
            Err(error) => {
                tracing::warn!(node, "node.find: {error:#}");
                None
            }
        })
    }

    /// Which instances are readers: the cluster's file is read whenever an instance asks.
    pub fn readers(&self) -> Readers {
        let layout = self.clone();
        Readers::known_to(move || match Cluster::load(&layout) {
            Ok(cluster) => Ok(cluster.readers().map(|reader| reader.name.clone()).collect()),
            Err(error) => Err(std::io::Error::other(format!("{error:#}"))),
        })
    }

    /// What the cluster is made of.
    pub fn cluster_file(&self) -> PathBuf {
        self.directory.join("cluster.json")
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

    /// What the daemons of all clusters in the directory know each other by.
    pub fn cluster_secret_file(&self) -> PathBuf {
        self.home().secret_file("cluster")
    }

    /// A secret.
    pub fn secret_file(&self, name: &str) -> PathBuf {
        self.directory.join("secrets").join(name)
    }

    /// Where Debian keeps PostgreSQL's programs.
    pub const USUAL_POSTGRESQL_BIN: &str = "/usr/lib/postgresql/15/bin";

    /// Where PostgreSQL's programs are.
    pub fn postgresql_bin() -> PathBuf {
        std::env::var_os(POSTGRESQL_BIN).map_or_else(|| PathBuf::from(Layout::USUAL_POSTGRESQL_BIN), PathBuf::from)
    }

    /// Password of the superuser.
    pub fn password(&self) -> Result<String> {
        let path = self.secret_file("password");
        let password = std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        Ok(password.trim().to_owned())
    }

    /// URL of an endpoint, password included. For people; a command line is readable by everybody on the machine.
    pub fn url(&self, port: u16) -> Result<String> {
        self.url_with(Some(&self.password()?), port)
    }

    /// The same with this password, or without one. An instance's own port listens on loopback only.
    pub fn url_with(&self, password: Option<&str>, port: u16) -> Result<String> {
        let cluster = Cluster::load(self)?;
        let is_direct = cluster.instances.iter().any(|one| one.port == port && !one.retired);
        let network = if is_direct { Network::default() } else { self.network()? };
        cluster.engine.url(password, &network, port)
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
    fn no_format_changes_without_that_of_the_directory() {
        let formats = [
            FORMAT_VERSION,
            storage_node::FORMAT_VERSION,
            storage_node::STORE_VERSION,
            volume::descriptor::DESCRIPTOR_VERSION,
            u32::from(wire_format::BATCH_VERSION),
        ];
        assert_eq!(formats, [5, 1, 5, 2, 1], "raise the directory's version, too");
        assert_eq!(metadata_store::FORMAT_VERSION, 1, "raise the directory's version, too");
    }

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
        let newer = FORMAT_VERSION + 1;
        std::fs::write(
            layout.cluster_file(),
            format!("{{\"format_version\": {newer}, \"moons\": 3}}"),
        )
        .expect("a file");
        let refused = Cluster::load(&layout).expect_err("a newer format").to_string();
        assert!(refused.contains(&format!("version {newer}")), "{refused}");
        assert!(refused.contains(&format!("to {FORMAT_VERSION}")), "{refused}");
        std::fs::remove_dir_all(directory).expect("it is ours");
    }
}
