//! Queries for data that each host keeps in its own files, such as metric history.
//!
//! The API process answers on one Unix socket for each topic, which the gateway forwards. A connection carries one line of JSON in each
//! direction. A caller reads its own host's files directly.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use cluster_records::hosts::{Hosts, remote_socket};
use cluster_records::layout::Layout;
use control_api::{Error, error};
use local_requests::Limits;
use local_requests::blocking::{self, Connection};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// How long either side waits for the other.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The same for an answer about the audit log, which may take a pass over all of its files.
const AUDIT_TIMEOUT: Duration = Duration::from_secs(60);
const MESSAGE_BYTES_MAX: u64 = 16 << 20;

/// A kind of query. Each has its own socket and thread.
#[derive(Clone, Copy, Debug)]
pub enum Topic {
    /// Metric history, and the daemons' current metrics.
    Metrics,
    /// Database load and usage.
    Insights,
    /// Log files.
    Logs,
    /// The audit log.
    Audit,
}

impl Topic {
    /// All topics.
    pub const ALL: [Topic; 4] = [Topic::Metrics, Topic::Insights, Topic::Logs, Topic::Audit];

    /// The name under which the gateway forwards its socket.
    pub fn name(self) -> &'static str {
        match self {
            Topic::Metrics => "metrics",
            Topic::Insights => "insights",
            Topic::Logs => "logs",
            Topic::Audit => "audit",
        }
    }

    /// The socket on which this host answers.
    pub fn socket(self, home: &Layout) -> PathBuf {
        home.directory().join(format!("run/api.{}", self.name()))
    }
}

/// Answers the queries of other hosts, one at a time, on a new thread.
pub fn serve<Q: DeserializeOwned, A: Serialize>(
    home: &Layout,
    topic: Topic,
    answer: impl Fn(Q) -> Result<A> + Send + 'static,
) -> Result<()> {
    let listener = blocking::listen(&topic.socket(home))?;
    let respond = move |stream| {
        let mut connection = Connection::new(stream, Limits::new(MESSAGE_BYTES_MAX, TIMEOUT));
        let reply = connection.receive().map_err(Into::into).and_then(&answer);
        connection.send(&reply.map_err(Error::from))
    };
    let thread = std::thread::Builder::new().name(format!("{}-queries", topic.name()));
    thread.spawn(move || {
        blocking::serve(
            &listener,
            respond,
            |error| tracing::debug!(?topic, %error, "query.answer"),
        )
    })?;
    Ok(())
}

/// Asks another host.
pub fn ask<Q: Serialize, A: DeserializeOwned>(home: &Layout, host: &str, topic: Topic, query: &Q) -> Result<A> {
    let timeout = if matches!(topic, Topic::Audit) {
        AUDIT_TIMEOUT
    } else {
        TIMEOUT
    };
    let socket = remote_socket(home, host, topic.name());
    let reply = blocking::ask::<Result<A, Error>>(&socket, query, Limits::new(MESSAGE_BYTES_MAX, timeout));
    let silent =
        || error!(Unavailable, "the API process of {host} does not answer"; "`borealis host list` shows the hosts");
    Ok(reply.with_context(silent)??)
}

/// Asks all other hosts at once, and returns the answer of each.
pub fn ask_others<Q: Serialize + Sync, A: DeserializeOwned + Send>(
    home: &Layout,
    topic: Topic,
    query: &Q,
) -> Result<BTreeMap<String, Result<A>>> {
    let hosts = Hosts::load(home)?;
    Ok(std::thread::scope(|scope| {
        let others = hosts.iter().flat_map(Hosts::others);
        let threads: Vec<_> = others
            .map(|(host, _)| scope.spawn(move || (host.clone(), ask(home, host, topic, query))))
            .collect();
        threads
            .into_iter()
            .map(|thread| thread.join().expect("a query does not panic"))
            .collect()
    }))
}
