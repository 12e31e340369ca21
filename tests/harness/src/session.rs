//! Sessions that stay open, with any instance or endpoint of a cluster.

use anyhow::{Context, Result};
use serde_json::Value;
use tokio::runtime::Runtime;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use crate::{Cluster, SOON};

/// One connection.
pub struct Session {
    client: Client,
    runtime: Runtime,
}

impl Session {
    /// Connects.
    pub fn open(url: &str) -> Result<Session> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (client, connection) = runtime.block_on(tokio_postgres::connect(url, NoTls))?;
        // A query hears of its early end.
        runtime.spawn(connection);
        Ok(Session { client, runtime })
    }

    /// The rows of these statements, as [`Cluster::sql`] gives them.
    pub fn sql(&self, statements: &str) -> Result<String> {
        Ok(self.rows(statements, "")?.join("\n"))
    }

    /// The rows of these statements, with `|` between the fields and `null` in place of NULL.
    pub fn rows(&self, statements: &str, null: &str) -> Result<Vec<String>> {
        let asking = async { tokio::time::timeout(SOON, self.client.simple_query(statements)).await };
        let answers = self.runtime.block_on(asking).with_context(|| statements.to_owned())??;
        let rows = answers.iter().filter_map(|answer| match answer {
            SimpleQueryMessage::Row(row) => Some(
                (0..row.len())
                    .map(|at| row.get(at).unwrap_or(null))
                    .collect::<Vec<_>>()
                    .join("|"),
            ),
            _ => None,
        });
        Ok(rows.collect())
    }

    /// What the server says against these statements; an error if it takes them.
    pub fn refusal(&self, statements: &str) -> Result<String> {
        let error = self
            .sql(statements)
            .err()
            .with_context(|| format!("not refused: {statements}"))?;
        Ok(format!("{error:#}"))
    }
}

impl Cluster {
    /// The URL at this path below `endpoints` in `status`: `reader`, `custom/NAME`, `instances/NAME`.
    pub fn endpoint(&self, path: &str) -> Result<String> {
        let status = self.status()?;
        let url = status.pointer(&format!("/endpoints/{path}")).and_then(Value::as_str);
        Ok(url.with_context(|| format!("there is no endpoint {path}"))?.to_owned())
    }

    /// The cluster endpoint that a command has printed, with the password that it has masked.
    pub fn printed_endpoint(&self, said: &str) -> Result<String> {
        let printed = said.lines().find_map(|line| line.strip_prefix("cluster endpoint: "));
        let (_, address) = printed
            .and_then(|url| url.split_once(":***@"))
            .with_context(|| format!("no masked endpoint in: {said}"))?;
        let clusters: Vec<Value> = serde_json::from_str(&self.borealis(&["cluster", "list", "--json"])?)?;
        let mut urls = clusters.iter().filter_map(|cluster| cluster["endpoint"].as_str());
        let url = urls.find(|url| url.ends_with(address));
        Ok(url.with_context(|| format!("no cluster is at {address}"))?.to_owned())
    }

    /// Starts the proxy anew with these of its settings changed.
    pub fn configure_proxy(&self, changed: Value) -> Result<()> {
        self.configure("proxy", |settings| {
            for (name, value) in changed.as_object().into_iter().flatten() {
                settings[name] = value.clone();
            }
        })?;
        self.borealis(&["stop", "proxy"])?;
        self.borealis(&["start", "proxy"])?;
        self.wait_for("the proxy", SOON, |cluster| Ok(cluster.sql("SELECT 1").is_ok()))
            .map(drop)
    }

    /// Sets the failure timeout in seconds. With `None`, a test can keep a server's process frozen for as long as it needs.
    pub fn set_failure_timeout(&self, seconds: Option<u64>) -> Result<()> {
        let (file, config) = (
            self.directory().join("config/agent.json"),
            serde_json::json!({"failure_timeout_seconds": seconds}),
        );
        std::fs::write(file.with_extension("new"), config.to_string())?;
        Ok(std::fs::rename(file.with_extension("new"), file)?)
    }

    /// The names of the readers, as the cluster's own file says.
    pub fn readers(&self) -> Result<Vec<String>> {
        let file: Value = serde_json::from_slice(&std::fs::read(self.directory().join("cluster.json"))?)?;
        let instances = file["instances"].as_array().context("a list of instances")?;
        let readers = instances.iter().filter(|instance| instance["reader"] == true);
        Ok(readers
            .filter_map(|reader| Some(reader["name"].as_str()?.to_owned()))
            .collect())
    }

    /// An instance in `status`, as soon as it is available in this role.
    pub fn available(&self, name: &str, role: &str) -> Result<Value> {
        self.status_with(&format!("that {name} is a {role}"), |status| {
            let mut instances = status["instances"].as_array()?.iter();
            instances
                .find(|one| one["name"] == name && one["role"] == role && one["state"] == "available")
                .cloned()
        })
    }

    /// A session with a reader, once that shows all that was committed before.
    pub fn caught_up(&self, reader: &str) -> Result<Session> {
        let end = Session::open(self.url())?.sql("SELECT pg_current_wal_flush_lsn()")?;
        let url = self.endpoint(&format!("instances/{reader}"))?;
        let question = format!("SELECT pg_is_in_recovery() AND '{end}' <= pg_last_wal_replay_lsn()");
        self.wait_for(&format!("{reader} to reach {end}"), SOON, |_| {
            Ok(Session::open(&url)?.sql(&question)? == "t")
        })?;
        Session::open(&url)
    }
}
