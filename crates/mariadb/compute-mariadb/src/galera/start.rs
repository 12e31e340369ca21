//! The arguments and the files with which a server begins a new group or joins one.

use std::fs::Permissions;
use std::io::{self, Write};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use compute_innodb::local::{TEMPORARY, make_file};
use compute_innodb::options::plain_options;
use mariadb_programs::Major;
use serde::{Deserialize, Serialize};

use super::position::Position;
use crate::galera_settings::timeout_ms;
use crate::settings::Settings;

const PROVIDER: &str = "/usr/lib/galera/libgalera_smm.so";

const ARGUMENTS: [&str; 12] = [
    "--wsrep-on",
    "--wsrep-cluster-name=borealis",
    "--wsrep-sst-method=borealis",
    // No such account exists, and the transfer needs none. Without this, the donor would create one.
    "--wsrep-sst-auth=unused:unused",
    // A writer that cannot apply a change leaves the group, and returns with a new fork.
    "--wsrep-ignore-apply-errors=0",
    // The system tables use Aria. The library refuses writes to all other tables outside InnoDB.
    "--wsrep-mode=REPLICATE_ARIA",
    "--binlog-format=ROW",
    "--innodb-autoinc-lock-mode=2",
    // The library interleaves generated keys only for the clients of the writers' own endpoints.
    "--wsrep-auto-increment-control=OFF",
    // Every fork has the same events and the same replication sources.
    "--event-scheduler=DISABLED",
    "--skip-slave-start",
    "--skip-log-bin",
];
/// This plugin has a variable for each option of Galera, and forbids changing them together.
const WITHOUT_PROVIDER_PLUGIN: &str = "--plugin-wsrep-provider=OFF";
/// No statement misses a commit of another writer, and none runs twice.
const DEFAULTS: [(&str, u8); 3] = [
    ("wsrep_sync_wait", 15),
    ("wsrep_retry_autocommit", 0),
    ("wsrep_slave_threads", 8),
];
/// Only the metadata store restores a majority. One success wins a vote, because its client may have got the answer already.
const PROVIDER_OPTIONS: &str = "evs.keepalive_period=PT0.2S;evs.inactive_check_period=PT0.1S;evs.join_retrans_period=PT0.2S;\
                                gmcast.time_wait=PT1S;pc.recovery=false;pc.wait_prim_timeout=PT5S;pc.linger=PT2S;\
                                gcache.recover=no;gcs.fc_limit=64;gcs.vote_policy=1";

/// Galera's state transfer, which copies nothing. It fails if the donor no longer has the missing commits in its cache, and for a
/// server that has run before. Such a server ends, and the next one gets a new fork.
const TRANSFER_SCRIPT: &str = r#"#!/bin/sh
while [ $# -gt 0 ]; do
    case $1 in --role) role=$2 ;; --gtid) position=$2 ;; --bypass) is_cached=1 ;; esac
    shift
done
if [ "$role" = donor ]; then
    cat > /dev/null
    [ "$is_cached" ] && echo "done $position"
else
    read -r position < "$0.position" && : > "$0.position" && echo "ready fork" && echo "$position"
fi
"#;

/// What the next server of an instance starts with, if it is one of several writers.
pub type NextStart = tokio::sync::watch::Sender<Option<Start>>;

/// One server's place in the group.
#[derive(Clone)]
pub struct Start {
    /// Its instance.
    pub name: String,
    /// Where it listens.
    pub address: Address,
    /// A word that only a backtrack changes, so that sessions move between the writers.
    pub history: String,
    /// What all members present to each other.
    pub credential: Credential,
    /// `None` for the server that begins the group.
    pub donor: Option<Donor>,
}

/// Where a server listens for the other writers.
#[derive(Clone, Copy)]
pub struct Address {
    /// An address of its host.
    pub host: IpAddr,
    /// The port for replication.
    pub port: u16,
    /// The port on which it receives the commits that its fork lacks.
    pub transfer_port: u16,
}

/// A self-signed certificate, which is also the only one that the members trust, and its key. Both are in PEM format.
#[derive(Clone, Serialize, Deserialize)]
pub struct Credential {
    /// The certificate.
    pub certificate: String,
    /// The key.
    pub key: String,
}

/// The writer whose volume was forked.
#[derive(Clone, Serialize, Deserialize)]
pub struct Donor {
    /// Its instance.
    pub name: String,
    /// Where it listens for replication.
    pub address: SocketAddr,
    /// The position of the fork.
    pub position: Position,
}

/// Fails without Galera. The error ends with a hint.
pub fn check_installed() -> Result<(), String> {
    Path::new(PROVIDER).exists().then_some(()).ok_or_else(|| {
        format!("several writers need Galera ({PROVIDER} is missing)\nhint:  apt-get install --no-install-recommends galera-4")
    })
}

impl Start {
    /// Writes Galera's files into `temporary`, and adds its arguments. Their paths are relative to the data directory, because
    /// Galera's options and `PATH` cannot contain every character.
    pub(crate) fn apply(
        &self,
        command: &mut Command,
        major: Major,
        temporary: &Path,
        settings: &Settings,
    ) -> io::Result<()> {
        let write = |name: &str, text: &str| {
            let mut file = make_file(&temporary.join(name))?;
            file.write_all(text.as_bytes()).map(|()| file)
        };
        write("galera.crt", &self.credential.certificate)?;
        write("galera.key", &self.credential.key)?;
        let script = write("wsrep_sst_borealis", TRANSFER_SCRIPT)?;
        server_user::impersonate(|| script.set_permissions(Permissions::from_mode(0o700)))?;
        let home = format!("../{TEMPORARY}");
        let [own, transfer] =
            [self.address.port, self.address.transfer_port].map(|port| SocketAddr::new(self.address.host, port));
        let timeout_ms = timeout_ms(settings).map_err(io::Error::other)?;
        let [suspect, install, inactive] = [1, 3, 5].map(|factor| f64::from(factor * timeout_ms) / 1000.0);
        let is_unset = |(name, _): &&(&str, u8)| plain_options(&settings.options).all(|(set, _)| set != *name);
        command
            .args(ARGUMENTS)
            .args((major != Major::V10_11).then_some(WITHOUT_PROVIDER_PLUGIN))
            .args(DEFAULTS.iter().filter(is_unset).map(|(name, value)| format!("--{name}={value}")))
            .arg(format!("--wsrep-provider={PROVIDER}"))
            .arg(format!("--wsrep-data-home-dir={home}"))
            .arg(format!("--wsrep-node-name={}", self.name))
            .arg(format!("--wsrep-node-address={own}"))
            .arg(format!(
                "--wsrep-provider-options={PROVIDER_OPTIONS};gmcast.listen_addr=ssl://{own};ist.recv_addr={transfer};socket.ssl=yes;\
                 evs.suspect_timeout=PT{suspect}S;evs.install_timeout=PT{install}S;evs.inactive_timeout=PT{inactive}S;\
                 socket.ssl_key={home}/galera.key;socket.ssl_cert={home}/galera.crt;socket.ssl_ca={home}/galera.crt"
            ))
            .env("PATH", format!("/usr/bin:/bin:{home}"));
        let Some(Donor {
            name,
            address,
            position,
        }) = &self.donor
        else {
            command.args(["--wsrep-new-cluster", "--wsrep-cluster-address=gcomm://"]);
            return Ok(());
        };
        let (uuid, sequence) = (position.uuid(), position.sequence);
        write(
            "grastate.dat",
            &format!("version: 2.1\nuuid: {uuid}\nseqno: {sequence}\nsafe_to_bootstrap: 0\n"),
        )?;
        write("wsrep_sst_borealis.position", &format!("{uuid}:{sequence}\n"))?;
        command
            .arg(format!("--wsrep-start-position={uuid}:{sequence}"))
            .arg(format!("--wsrep-sst-donor={name},"))
            .arg(format!("--wsrep-cluster-address=gcomm://{address}"));
        Ok(())
    }
}
