//! The bucket: MinIO on the private network, outside all hosts.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;
use harness::bucket::{KEY, MINIO_READINESS, SECRET, Server};
use harness::hosts::Network;

use crate::http;

/// The backup repository.
pub const URL: &str = "s3://backups/soak";
const PORT: u16 = 9000;

/// How the bucket fails.
#[derive(Clone, Copy, Debug)]
pub enum Outage {
    /// The server is killed, so connections are refused.
    Killed,
    /// Packets to the server are dropped.
    Silent,
}

pub struct Bucket {
    network: Network,
    server: Option<Server>,
}

impl Bucket {
    /// Starts the server with an empty bucket.
    pub fn start(network: &Network) -> Result<Bucket> {
        let mut bucket = Bucket {
            network: network.clone(),
            server: None,
        };
        let credentials = format!("[default]\naws_access_key_id = {KEY}\naws_secret_access_key = {SECRET}\n");
        std::fs::write(bucket.credentials_file(), credentials)?;
        filter("add table bridge bucket; add chain bridge bucket outage { type filter hook input priority 0; }")?;
        bucket.recover().map(|()| bucket)
    }

    /// The options with which a command of `borealis` reaches it.
    pub fn options(&self) -> String {
        format!(
            "--endpoint http://{} --region us-east-1 --proxy none --credentials {}",
            self.address(),
            self.credentials_file().display()
        )
    }

    /// The folder with the bucket's objects.
    pub fn objects_folder(&self) -> PathBuf {
        self.server_folder().join("data/backups")
    }

    /// Makes it unavailable.
    pub fn fail(&mut self, outage: Outage) -> Result<()> {
        match outage {
            Outage::Killed => self.server = None,
            Outage::Silent => filter(&format!("add rule bridge bucket outage tcp dport {PORT} drop"))?,
        }
        Ok(())
    }

    /// Ends any outage, and waits until the server answers.
    pub fn recover(&mut self) -> Result<()> {
        filter("flush chain bridge bucket outage")?;
        if self.server.is_none() {
            self.server = Some(Server::start_minio_at(&self.server_folder(), self.address())?);
        }
        self.network
            .wait_for("MinIO", || http::get(self.address(), MINIO_READINESS).map(|_| true))
    }

    fn address(&self) -> SocketAddr {
        (self.network.scenario_address(), PORT).into()
    }

    fn server_folder(&self) -> PathBuf {
        self.network.shared_folder().join("minio")
    }

    fn credentials_file(&self) -> PathBuf {
        self.network.shared_folder().join("bucket-credentials")
    }
}

/// Changes the packet filter of the private network.
fn filter(rules: &str) -> Result<()> {
    harness::run_tool(Command::new("nft").arg(rules))
}
