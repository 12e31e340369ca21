//! The options of `borealis up`.

use anyhow::Result;
use clap::{Args, ValueEnum};
use control_api::engine::{EngineName, EngineVersion};
use control_api::hosts::{CreationOptions, PortRange, Setting, StartHost};
use control_api::storage::ZONES;

use super::restoring::RestoringArguments;
use crate::command::encryption::KeyArguments;
use crate::command::import_source::ImportOption;
use crate::command::values::{self, Timeout};

const HELP: &str = "\
The data directory holds everything: data, logs (DIR/log), settings (DIR/postgresql.conf, DIR/pg_hba.conf) and secrets. The first
`up` creates it. An option that is left out keeps its stored value, and `borealis config` changes settings of a running cluster.
If root runs this command, all daemons run as the user postgres.

After `borealis down`, the directory may be copied, moved or archived. A copy may run beside its original, and gets another port
if its own is in use. A copy of a running cluster is refused, because its files are inconsistent. Use --trust-copy if they are
consistent nevertheless: if they come from an atomic file system snapshot, or were copied after a crash.

Examples:
  borealis up                                        in the default directory, on port 5433
  borealis up --dir ~/test --port 5611               in another directory
  borealis up --engine-version 17                    with PostgreSQL 17
  borealis up --import /var/lib/postgresql/15/main   with the data of a stopped PostgreSQL
  borealis up --engine mariadb                       with MariaDB, on port 3307
  borealis up --engine mysql                         with MySQL, on port 3307
  borealis up --ports 20000-20099                    with all ports but the cluster endpoint's in this range
  BOREALIS_PG_SHARED_BUFFERS=1GB borealis up         with a PostgreSQL setting, which is stored
  borealis up --listen 10.0.0.5 --allow 10.0.0.0/24  for clients on other machines, which must use TLS
  borealis up --foreground                           for systemd and containers";

#[derive(Args)]
#[command(after_help = HELP)]
pub struct UpArguments {
    #[command(flatten)]
    host: HostArguments,
    #[command(flatten)]
    creation: CreationArguments,
    #[command(flatten, next_help_heading = "Encryption of a new cluster")]
    master: KeyArguments,
    #[command(flatten)]
    restoring: RestoringArguments,
}

// The options that `global join` has as well.
#[derive(Args)]
pub struct HostArguments {
    /// The port of the cluster endpoint [default: 5433, or 3307 for MariaDB]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// The range of the daemons' own ports, such as 20000-20099 [default: from 15000]
    #[arg(long, value_name = "FIRST-LAST", value_parser = values::ports)]
    ports: Option<PortRange>,
    /// Add readers (read replicas) until there are N, at most 15 [default: 1 for PostgreSQL]
    #[arg(long, value_name = "N")]
    readers: Option<usize>,
    /// The number of writers; MariaDB can have up to 4 [default: 1]
    #[arg(long, value_name = "N")]
    writers: Option<usize>,
    /// Rebuild a storage node's segments after it has been unreachable this long [default: 10m]
    #[arg(long, value_name = "TIME|never", value_parser = values::timeout)]
    replace_after: Option<Timeout>,
    /// Replace an instance that has been unresponsive this long [default: 2s]
    #[arg(long, value_name = "TIME|never", value_parser = values::timeout)]
    failure_timeout: Option<Timeout>,
    /// Move segments away from full and slow disks automatically [default: on]
    #[arg(long, visible_alias = "heat", value_name = "on|off", value_parser = values::on_or_off)]
    rebalancing: Option<bool>,
    /// Run database servers as users of their own, if root starts them [default: on]
    #[arg(long, value_name = "on|off", value_parser = values::on_or_off)]
    isolation: Option<bool>,
    /// How far back clones and backtracks can go, from 0 to 72h [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = values::retention)]
    retention: Option<u64>,
    /// Disk space for each instance's page cache, such as 100GB [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    cache_disk: Option<u64>,
    /// Start a copy of a running cluster whose files are known to be consistent.
    #[arg(long)]
    trust_copy: bool,
    /// Accept a directory in memory (tmpfs), whose data a restart of the machine deletes.
    #[arg(long)]
    temporary: bool,
    /// Stay in the foreground; SIGTERM or Ctrl-C stops everything.
    #[arg(long)]
    foreground: bool,
    #[command(flatten)]
    network: NetworkArguments,
}

#[derive(Args)]
#[command(next_help_heading = "Remote access")]
struct NetworkArguments {
    /// Addresses of the endpoints besides 127.0.0.1: IP addresses, * (all) or none [default: none]
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Option<Vec<String>>,
    /// Host names or addresses that clients use, for URLs and the certificate.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    advertise: Option<Vec<String>>,
    /// Networks whose clients may log in, such as 10.0.0.0/24 [default: none]
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    allow: Option<Vec<String>>,
    /// Require TLS of remote clients [default: on]
    #[arg(long, value_name = "on|off", value_parser = values::on_or_off)]
    require_tls: Option<bool>,
    /// One name for the endpoints of all hosts, such as that of a load balancer [default: none]
    #[arg(long, value_name = "NAME")]
    endpoint_name: Option<String>,
    /// The availability zone of this host [default: a]
    #[arg(long, value_parser = ZONES)]
    zone: Option<String>,
    /// The port on which other hosts reach this one [default: 5480]
    #[arg(long, value_name = "PORT")]
    gateway_port: Option<u16>,
}

#[derive(Args)]
#[command(next_help_heading = "Fixed when the cluster is created")]
struct CreationArguments {
    /// postgresql, mariadb or mysql [default: postgresql]
    #[arg(long, value_name = "ENGINE")]
    engine: Option<EngineName>,
    /// Such as 17, 17.10 (or later), 11.8 or 8.4 [default: newest PostgreSQL, or the system's MariaDB]
    #[arg(long, value_name = "VERSION")]
    engine_version: Option<EngineVersion>,
    #[command(flatten)]
    import: ImportOption,
    /// The locale of PostgreSQL's databases, such as en_US.UTF-8 [default: C.UTF-8]
    #[arg(long, value_name = "LOCALE")]
    locale: Option<String>,
    /// Do not start the automatic backup, which keeps one day in the default store.
    #[arg(long)]
    no_backup: bool,
    /// An additional argument for initdb. The option may be repeated.
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    initdb_arg: Vec<String>,
    /// The size of a protection group [default: 10GiB]
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    group_size: Option<u64>,
    /// The size of a stripe, a range of a file that stays in one protection group [default: 8MiB]
    #[arg(long, value_name = "SIZE", value_parser = values::size)]
    stripe_size: Option<u64>,
    /// Which segments store pages: full-and-tail (three) or full (six) [default: full from six disks]
    #[arg(long, value_name = "KINDS", hide_possible_values = true)]
    segments: Option<Segments>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Segments {
    FullAndTail,
    Full,
}

impl HostArguments {
    pub fn into_request(self) -> StartHost {
        let network = self.network;
        let settings = [
            self.replace_after.map(|timeout| Setting::ReplaceAfter(timeout.seconds)),
            self.failure_timeout
                .map(|timeout| Setting::FailureTimeout(timeout.seconds)),
            self.rebalancing.map(Setting::Rebalancing),
            self.isolation.map(Setting::Isolation),
            self.retention.map(Setting::Retention),
            self.cache_disk.map(Setting::CacheDisk),
            network.listen.map(values::list).map(Setting::Listen),
            network.advertise.map(values::list).map(Setting::Advertise),
            network.allow.map(values::list).map(Setting::Allow),
            network.require_tls.map(Setting::RequireTls),
        ];
        StartHost {
            port: self.port,
            ports: self.ports,
            readers: self.readers,
            writers: self.writers,
            settings: settings.into_iter().flatten().collect(),
            zone: network.zone,
            gateway_port: network.gateway_port,
            endpoint_name: network.endpoint_name,
            trust_copy: self.trust_copy,
            is_temporary: self.temporary,
            foreground: self.foreground,
            ..StartHost::default()
        }
    }
}

impl UpArguments {
    pub(super) fn into_request(self) -> Result<StartHost> {
        let creation = self.creation;
        Ok(StartHost {
            import: creation.import.source()?,
            import_hba: creation.import.hba_file()?,
            engine: creation.engine,
            engine_version: creation.engine_version,
            creation: CreationOptions {
                locale: creation.locale,
                without_backup: creation.no_backup,
                initdb_arguments: creation.initdb_arg,
                group_bytes: creation.group_size,
                stripe_bytes: creation.stripe_size,
                has_only_full_segments: creation.segments == Some(Segments::Full),
                keeps_tail_segments: creation.segments == Some(Segments::FullAndTail),
                encryption: self.master.options(),
            },
            restore: self.restoring.source()?,
            with_jobs: self.restoring.with_jobs,
            ..self.host.into_request()
        })
    }
}
