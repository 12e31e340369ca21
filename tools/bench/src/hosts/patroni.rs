//! Debian's Patroni and etcd on three hosts.

use anyhow::{Context, Result};
use harness::hosts::{DISK, Host, Network};
use harness::{Session, postgresql_bin};
use serde_json::{Value, json};

pub const DESCRIPTION: &str = "Patroni waits for both of its synchronous standbys, uses no TLS, and has `ttl` 20, `loop_wait` 2 and \
    `retry_timeout` 5. That is the shortest `ttl` that its current manual allows; the default is 30.";
const SYNCHRONOUS_STANDBYS: &str = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'sync'";

pub struct Patroni {
    hosts: [Host; 3],
}

pub fn url(host: &Host) -> String {
    format!("postgresql://postgres@{}:5432/postgres", host.address())
}

pub fn etcd_url(host: &Host) -> String {
    format!("http://{}:2379", host.address())
}

impl Patroni {
    pub fn start(hosts: &[Host; 3], memory_mb: u32) -> Result<Patroni> {
        let patroni = Patroni { hosts: hosts.clone() };
        for host in hosts {
            // JSON is valid YAML.
            std::fs::write(
                host.disk().join("patroni.yml"),
                configuration(host, memory_mb).to_string(),
            )?;
            patroni.start_on(host)?;
        }
        Ok(patroni)
    }

    /// Starts etcd and Patroni. They end with their host.
    pub fn start_on(&self, host: &Host) -> Result<()> {
        let peer_url = |host: &Host| format!("http://{}:2380", host.address());
        let members = self
            .hosts
            .each_ref()
            .map(|host| format!("{}={}", host.zone(), peer_url(host)))
            .join(",");
        let (name, peer, client) = (host.zone(), peer_url(host), etcd_url(host));
        host.shell(&format!(
            "cd {DISK}; rm -f data/postmaster.pid
             etcd --name {name} --pre-vote --initial-cluster {members} --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
                 --listen-client-urls {client} --advertise-client-urls {client} >>log/etcd.log 2>&1 &
             setpriv --reuid postgres --regid postgres --init-groups --reset-env patroni patroni.yml >>log/patroni.log 2>&1 &"
        ))
        .map(drop)
    }

    /// The host of the primary, once Patroni has recorded both standbys as synchronous. It promotes no other.
    pub fn primary(&self, network: &Network) -> Result<Host> {
        let count = |host: &Host| Session::open(&url(host))?.sql(SYNCHRONOUS_STANDBYS);
        let mut primary = None;
        network.wait_for("a primary with two synchronous standbys", || {
            primary = self
                .hosts
                .iter()
                .find(|host| count(host).is_ok_and(|count| count == "2"));
            let Some(host) = primary else { return Ok(false) };
            let members = host.shell(&format!(
                "curl -sSf --noproxy '*' -m 10 http://{}:8008/cluster",
                host.address()
            ))?;
            Ok(members.matches("sync_standby").count() == 2)
        })?;
        primary.cloned().context("the primary")
    }
}

fn configuration(host: &Host, memory_mb: u32) -> Value {
    let at = |port: u16| format!("{}:{port}", host.address());
    json!({
        "scope": "bench",
        "name": host.zone(),
        "restapi": {"listen": at(8008), "connect_address": at(8008)},
        "etcd3": {"host": at(2379)},
        "watchdog": {"mode": "off"},
        "bootstrap": {
            "initdb": ["data-checksums"],
            "dcs": {
                "ttl": 20, "loop_wait": 2, "retry_timeout": 5,
                "synchronous_mode": true, "synchronous_mode_strict": true, "synchronous_node_count": 2,
                "postgresql": {"use_pg_rewind": true, "parameters": {"wal_keep_size": "1GB"}},
            },
        },
        "postgresql": {
            "listen": at(5432),
            "connect_address": at(5432),
            "bin_dir": postgresql_bin(),
            "data_dir": format!("{DISK}/data"),
            "pgpass": format!("{DISK}/pgpass"),
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            "pg_hba": ["host all,replication all samenet trust"],
            "basebackup": {"checkpoint": "fast"},
            "parameters": {"shared_buffers": format!("{memory_mb}MB"), "unix_socket_directories": ""},
        },
    })
}
