//! A host as a member of a cluster: `up`, `host invite`, `join`, its status and its endpoint.

use anyhow::{Context, Result};
use serde_json::Value;

use super::clients::{Account, Connection, PORT};
use super::host::Host;
use super::lan::locked;
use crate::SOON;

/// The result of `borealis host invite`.
#[derive(Clone, Debug)]
pub struct Invitation {
    /// The address and port of the inviting host.
    pub address: String,
    /// The value for `join --token`.
    pub token: String,
}

impl Host {
    /// Creates a cluster that admits the private network. Clients need no TLS unless the arguments require it.
    pub fn up(&self, arguments: &[&str]) -> Result<String> {
        let mut command = [&["up"], arguments].concat();
        let version = crate::version_argument(&command);
        command.extend(version.as_deref());
        let output = self.install(&command)?;
        let account = Account::from_url(self.borealis(&["connection-string"])?.trim());
        locked(&self.lan.account).get_or_insert(account.context("a URL with a password")?);
        Ok(output)
    }

    /// Runs a command that creates the first host of an installation.
    pub(crate) fn install(&self, command: &[&str]) -> Result<String> {
        let allowed = if self.address().is_ipv4() {
            "192.0.2.0/24"
        } else {
            "2001:db8::/64"
        };
        let port = PORT.to_string();
        let defaults = [["--allow", allowed], ["--port", &port], ["--require-tls", "off"]];
        self.become_member(&with_defaults(command, &defaults))
    }

    /// Runs `borealis host invite`.
    pub fn invite(&self, arguments: &[&str]) -> Result<Invitation> {
        let output = self.borealis(&[&["host", "invite", "--json"], arguments].concat())?;
        let invitation: Value = serde_json::from_str(&output)?;
        let field = |name: &'static str| invitation[name].as_str().map(str::to_owned).context(name);
        Ok(Invitation {
            address: field("address")?,
            token: field("token")?,
        })
    }

    /// Joins with a new invitation from `inviter`.
    pub fn join(&self, inviter: &Host, arguments: &[&str]) -> Result<String> {
        self.join_with(&inviter.invite(&[])?, arguments)
    }

    /// Runs `borealis join`. The error contains the message of a refusal.
    pub fn join_with(&self, invitation: &Invitation, arguments: &[&str]) -> Result<String> {
        self.become_member(&[&["join", &invitation.address, "--token", &invitation.token], arguments].concat())
    }

    fn become_member(&self, arguments: &[&str]) -> Result<String> {
        let address = self.address().to_string();
        let output = self.borealis(&with_defaults(
            arguments,
            &[["--listen", &address], ["--zone", self.zone()]],
        ))?;
        let roles = arguments.windows(2).find(|pair| pair[0] == "--roles");
        self.state().is_member = true;
        self.state().has_endpoint = roles.is_none_or(|pair| pair[1].contains("endpoint"));
        self.announce_endpoint();
        Ok(output)
    }

    pub(super) fn announce_endpoint(&self) {
        let has_endpoint = self.state().has_endpoint;
        let mut endpoints = locked(&self.lan.endpoints);
        if has_endpoint && !endpoints.contains(&self.address()) {
            endpoints.push(self.address());
        }
    }

    /// Its name in the cluster, such as `host-2`. The name is known even after the host was destroyed.
    pub fn name(&self) -> Result<String> {
        let file = self.directory().join("hosts.json");
        if file.exists() {
            let hosts: Value = serde_json::from_slice(&std::fs::read(file)?)?;
            self.state().name = hosts["own"].as_str().map(str::to_owned);
        }
        Ok(self.state().name.clone().unwrap_or_else(|| "host-1".to_owned()))
    }

    /// `borealis status --json` on this host.
    pub fn status(&self) -> Result<Value> {
        Ok(serde_json::from_str(&self.borealis(&["status", "--json"])?)?)
    }

    /// The URL of the cluster endpoint on this host alone.
    pub fn url(&self) -> Result<String> {
        self.url_at(PORT)
    }

    /// The URL of any endpoint on this host alone.
    pub fn url_at(&self, port: u16) -> Result<String> {
        Ok(self.lan.account()?.url((self.address(), port).into()))
    }

    /// Runs statements at this host's cluster endpoint, and returns their rows with `|` between the fields.
    pub fn sql(&self, statements: &str) -> Result<String> {
        self.sql_at(PORT, statements)
    }

    /// The same at any endpoint.
    pub fn sql_at(&self, port: u16, statements: &str) -> Result<String> {
        self.lan
            .account()?
            .connect((self.address(), port).into(), SOON)?
            .sql(statements)
    }

    /// Opens a session at this host's cluster endpoint. MariaDB's client gives up a statement after `timeout`.
    pub fn connect(&self, timeout: std::time::Duration) -> Result<Connection> {
        self.lan.account()?.connect((self.address(), PORT).into(), timeout)
    }
}

/// Appends each default whose option is not among the arguments.
fn with_defaults<'a>(arguments: &[&'a str], defaults: &[[&'a str; 2]]) -> Vec<&'a str> {
    let missing = defaults.iter().filter(|[option, _]| !arguments.contains(option));
    arguments.iter().chain(missing.flatten()).copied().collect()
}
