//! The configuration of an instance process.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute::capacity::RangeMax;
use compute::config::{HostsFile, Instance, Limits, PausePolicy, Readers, Site, StorageAddress, TransferRate};
use compute::local_encryption::LocalEncryption;
use compute::memory::Room;
use compute::saved_volume::SavedVolume;
use compute::topology::{Identifiers, Topology};
use node_link::{Addresses, Caller, Credentials, Secret};
use pg_settings::Major;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use volume::SegmentKinds;

/// Where in the cluster's directory the endpoint gives its clients to the writer's backends.
pub const ENDPOINT_SOCKET: &str = "run/endpoint.sock";

/// Where in the cluster's directory the certificate is that PostgreSQL shows unless its settings name another.
pub const CERTIFICATES_FOLDER: &str = "tls";
/// Its name there, which stock PostgreSQL looks for in the data directory.
pub const CERTIFICATE_FILE: &str = "server.crt";
/// The same, of its key.
pub const CERTIFICATE_KEY_FILE: &str = "server.key";

/// In the environment of an instance process: where the agent keeps the page cache's memory.
pub const CACHE_MEMORY: &str = "BOREALIS_CACHE_MEMORY";
/// The same, of its file on disk.
pub const CACHE_DISK: &str = "BOREALIS_CACHE_DISK";

/// The reads of 1 MiB that an export has at the storage nodes.
pub const EXPORT_READS_MAX: usize = 8;

/// The configuration of one instance process: its settings, read from `DIR/config/NAME.json`, and beside them what follows from the
/// cluster's directory. That is never written to the file, so that a directory may be copied and moved; files of earlier builds
/// have it, to no effect. Unknown keys are refused.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InstanceConfig {
    /// Name of the instance, such as `instance-1`.
    pub name: String,
    /// The cluster's directory, `--dir`. Not a setting.
    #[serde(default, skip_serializing)]
    pub directory: PathBuf,
    /// Address PostgreSQL listens on. Loopback.
    pub listen_address: String,
    /// Port PostgreSQL listens on; clients reach it through the proxy. Not a setting.
    #[serde(default, skip_serializing)]
    pub port: u16,
    /// Identity of the cluster, 32 hexadecimal digits, checked in every handshake. Not a setting.
    #[serde(default, skip_serializing)]
    pub cluster: String,
    /// File with the cluster's secret, 64 hexadecimal digits. Not a setting.
    #[serde(default, skip_serializing)]
    pub cluster_secret_file: PathBuf,
    /// File with the password of the superuser, used once, when the volume is made. Not a setting.
    #[serde(default, skip_serializing)]
    pub password_file: PathBuf,
    /// Socket of the control process. Not a setting.
    #[serde(default, skip_serializing)]
    pub control_socket: PathBuf,
    /// What the control process knows a further cluster by. Not a setting.
    #[serde(skip)]
    pub cluster_key: Option<String>,
    /// The cluster is stopped: the instance holds its volume, and starts no PostgreSQL. Not a setting.
    #[serde(skip)]
    pub is_keeper: bool,
    /// `cluster create` is creating the cluster, and this instance creates its volume. Not a setting.
    #[serde(skip)]
    pub is_being_created: bool,
    /// The endpoints listen beyond loopback. Not a setting.
    #[serde(skip)]
    pub is_remote: bool,
    /// TLS is on unless the server's settings turn it off. Not a setting.
    #[serde(skip)]
    pub offers_tls: bool,
    /// Clients can reach the instances by host names. Not a setting.
    #[serde(skip)]
    pub has_host_names: bool,
    /// What SQL calls the instances. Not a setting.
    #[serde(skip)]
    pub identifiers: Identifiers,
    /// The cluster's major version of PostgreSQL. Not a setting.
    #[serde(skip, default = "oldest_major")]
    pub major: Major,
    /// The folder of that version's programs. In the file it overrides the host's choice, and is usually absent.
    #[serde(default, skip_serializing_if = "is_empty")]
    pub postgresql_bin: PathBuf,
    /// Finds the programs of another major version, for an upgrade. Not a setting.
    #[serde(skip)]
    pub other_programs: Option<Arc<dyn FindPrograms>>,
    /// Further arguments for `initdb`, used once, when the volume is made.
    #[serde(default)]
    pub initdb_arguments: Vec<String>,
    /// Size of a protection group of a new volume; 10 GiB if it is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_bytes: Option<u64>,
    /// Size of a stripe of a new volume; 8 MiB if it is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stripe_bytes: Option<u64>,
    /// Which kinds of segments the groups of a new volume have.
    #[serde(default)]
    pub segments: SegmentKinds,
    /// How much of the cluster's disk the page cache may take, for pages that it has no memory for: `up --cache-disk`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub cache_disk_bytes: u64,
    /// What `borealis parameter` and `borealis instance-class` have set for this instance.
    #[serde(default, skip_serializing_if = "Managed::is_empty")]
    pub managed: Managed,
    /// The storage nodes a new volume is placed on: two in each of three zones. Not a setting.
    #[serde(default, skip_serializing)]
    pub storage: Vec<StorageAddress>,
    /// Where storage nodes listen. Not a setting.
    #[serde(skip)]
    pub addresses: Addresses,
    /// Which instances are readers. Not a setting.
    #[serde(skip)]
    pub readers: Readers,
    /// Those of them that share this host's memory. Not a setting.
    #[serde(skip)]
    pub local_readers: Readers,
    /// How fast it may copy another region's volume. Not a setting.
    #[serde(skip)]
    pub transfer_rate: TransferRate,
    /// The maximum of its capacity range. Not a setting.
    #[serde(skip)]
    pub range_max: RangeMax,
    /// Whether its servers' files are encrypted. Not a setting.
    #[serde(skip)]
    pub local_encryption: LocalEncryption,
    /// Where the cluster's secrets are stored. Not a setting.
    #[serde(skip)]
    pub secrets: Option<std::sync::Arc<dyn compute::secrets::Secrets>>,
    /// When the cluster pauses. Not a setting.
    #[serde(skip)]
    pub pause_policy: PausePolicy,
    /// Its way to other regions. Not a setting.
    #[serde(skip)]
    pub site: Option<Arc<dyn Site>>,
    /// The file that lists the hosts. Not a setting.
    #[serde(skip)]
    pub hosts: HostsFile,
    /// The page cache's memory, if the agent keeps it: then it outlives this process, too. Not a setting.
    #[serde(skip)]
    pub cache_memory: Option<PathBuf>,
    /// A file without a name on a disk, for pages that the cache has no memory for; from the agent, too. Not a setting.
    #[serde(skip)]
    pub cache_disk: Option<PathBuf>,
    /// Not used: libraries to preload stand among PostgreSQL's settings. Files of earlier builds have it.
    #[serde(default, skip_serializing)]
    pub preload_libraries: IgnoredAny,
    /// Limits; each has a default.
    #[serde(default)]
    pub limits: Limits,
}

/// The instance class and the managed parameters of one instance.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Managed {
    /// The name of the class.
    pub class: Option<String>,
    /// The memory of the class.
    pub memory_bytes: Option<u64>,
    /// These override the cluster's managed parameters.
    pub parameters: BTreeMap<String, String>,
}

impl Managed {
    /// The memory of the class, as far as this host has it.
    pub fn usable_bytes(&self) -> Option<u64> {
        self.memory_bytes.map(|bytes| bytes.min(Room::spare_bytes()))
    }

    fn is_empty(&self) -> bool {
        *self == Managed::default()
    }
}

/// The programs of one major version.
#[derive(Clone, Copy)]
pub struct Programs<'a> {
    /// Their version.
    pub major: Major,
    /// Their folder.
    pub bin: &'a Path,
}

/// The versions of PostgreSQL on a host.
pub trait FindPrograms: std::fmt::Debug + Send + Sync {
    /// The folder of a version's programs, or the reason why this host cannot run it.
    fn folder_of(&self, major: Major) -> std::io::Result<PathBuf>;
}

fn oldest_major() -> Major {
    Major::V15
}

fn is_empty(path: &Path) -> bool {
    path.as_os_str().is_empty()
}

fn is_zero(bytes: &u64) -> bool {
    *bytes == 0
}

impl InstanceConfig {
    /// Reads [`InstanceConfig::managed`] again, because it changes while the process runs. A file that an operator has damaged must
    /// not prevent the server's recovery, so the value from the start of the process applies then.
    pub fn latest_managed(&self) -> Managed {
        let path = self.directory.join(format!("config/{}.json", self.name));
        match std::fs::read(path).and_then(|text| Ok(serde_json::from_slice::<InstanceConfig>(&text)?)) {
            Ok(latest) => latest.managed,
            Err(error) => {
                tracing::debug!(%error, "parameters.read");
                self.managed.clone()
            }
        }
    }

    /// The programs that the instance runs.
    pub fn programs(&self) -> Programs<'_> {
        Programs {
            major: self.major,
            bin: &self.postgresql_bin,
        }
    }

    /// What of it is not about PostgreSQL.
    pub fn instance(&self) -> Result<Instance, String> {
        let credentials = Credentials {
            cluster: self
                .cluster
                .parse()
                .map_err(|error| format!("configuration, cluster: {error}"))?,
            secret: Secret::read(&self.cluster_secret_file)?,
            name: self.name.clone(),
        };
        let addresses = self.addresses.clone();
        Ok(Instance {
            group: None,
            name: self.name.clone(),
            address: format!("{}:{}", self.listen_address, self.port),
            caller: Caller { credentials, addresses },
            control: Instance::control_of(&self.control_socket, self.cluster_key.clone()),
            makes_volume: self.cluster_key.is_none() || self.is_being_created,
            expects_other_volumes: self.is_being_created,
            is_keeper: self.is_keeper,
            encrypts_local_files: self.local_encryption.is_on(),
            pause_policy: self.pause_policy.clone(),
            site: self.site.clone(),
            folder: self.instance_directory(),
            status_socket: self.status_socket(),
            storage: self.storage.clone(),
            segments: self.segments,
            group_bytes: self.group_bytes,
            stripe_bytes: self.stripe_bytes,
            transfer_rate: self.transfer_rate.clone(),
            limits: self.limits.clone(),
            readers: self.readers.clone(),
            hosts: self.hosts.clone(),
            saved_volume: SavedVolume::of(&self.directory, &self.name),
            topology: Topology::new(&self.name, self.identifiers.clone()).into(),
        })
    }

    /// Where everything of this instance lives: bootstrap data directory, spill file, sockets.
    pub fn instance_directory(&self) -> PathBuf {
        self.directory.join("instances").join(&self.name)
    }

    /// PostgreSQL's data directory: disposable.
    pub fn data_directory(&self) -> PathBuf {
        self.instance_directory().join("data")
    }

    /// The folder of PostgreSQL's and the broker's unix sockets.
    pub fn socket_directory(&self) -> PathBuf {
        self.instance_directory().join("sockets")
    }

    /// The socket that PostgreSQL's clients take for this port.
    pub(crate) fn postgresql_socket(&self, port: u16) -> PathBuf {
        self.socket_directory().join(format!(".s.PGSQL.{port}"))
    }

    /// The page broker's socket.
    pub fn broker_socket(&self) -> PathBuf {
        self.socket_directory().join("broker")
    }

    /// Where PostgreSQL's overlay keeps what it has no memory for.
    pub fn spill_file(&self) -> PathBuf {
        self.instance_directory().join("overlay.spill")
    }

    /// Where the cluster endpoint gives its clients to their backends.
    pub fn endpoint_socket(&self) -> PathBuf {
        self.directory.join(ENDPOINT_SOCKET)
    }

    /// Where the instance tells its status: one line of JSON a connection.
    pub fn status_socket(&self) -> PathBuf {
        self.directory.join("run").join(format!("{}.status", self.name))
    }
}
