//! Lists and terminates the sessions of the endpoints, through the handover socket of each host's proxy.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::setup::configuration;
use cluster_records::hosts::{Hosts, remote_socket};
use cluster_records::layout::Cluster;
use control_api::instances::{Client, ListClients, TerminateClients, Termination};
use control_api::{Plan, error, require};
use local_requests::Limits;
use local_requests::blocking::Connection;
use proxy::{ClientSession, Selection};
use serde::de::DeserializeOwned;
use wire_format::handover::Call;

use crate::context::{Change, Context, Query};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// An answer has an entry for each of up to a million sessions.
const ANSWER_BYTES_MAX: u64 = 1 << 30;

impl Query for ListClients {
    fn run(self, context: &Context<'_>) -> Result<Vec<Client>> {
        let mut clients = described(list(context)?);
        clients.retain(|client| client.pinned_by.is_some() || !self.is_pinned_only);
        clients.sort_by(|one, other| {
            (&one.database, &one.role, one.address).cmp(&(&other.database, &other.role, other.address))
        });
        Ok(clients)
    }
}

impl Change for TerminateClients {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let selection = selection(self)?;
        let mut sessions = list(context)?;
        sessions.retain(|session| selection.matches(session));
        let plan = Plan::new(match sessions.len() {
            1 => "terminate 1 session".to_owned(),
            count => format!("terminate {count} sessions"),
        });
        if sessions.is_empty() {
            Termination::check_ids(&self.ids)?;
            return Ok(plan);
        }
        Ok(plan.with_consequence("The clients are disconnected, and their open transactions are rolled back."))
    }

    fn apply(self, context: &Context<'_>) -> Result<Termination> {
        let (mut terminated, mut pending) = (Vec::new(), Vec::new());
        for outcome in ask_proxies::<proxy::Termination>(context, |_| true, Call::Terminate, Some(&selection(&self)?))?
        {
            terminated.extend(described(outcome.terminated));
            pending.extend(described(outcome.pending));
        }
        let mut unknown_ids = self.ids;
        unknown_ids.retain(|id| terminated.iter().chain(&pending).all(|client| client.id != *id));
        Ok(Termination {
            terminated,
            pending,
            unknown_ids,
        })
    }
}

fn selection(request: &TerminateClients) -> Result<Selection> {
    let TerminateClients { ids, role, database } = request.clone();
    require!(!ids.is_empty() || role.is_some() || database.is_some(), InvalidArgument, "no session is selected";
        "name session ids, a role or a database");
    Ok(Selection { ids, role, database })
}

fn described(sessions: Vec<ClientSession>) -> Vec<Client> {
    let describe = |session: ClientSession| Client {
        id: session.id,
        address: session.address,
        role: session.role,
        database: session.database,
        application: session.application,
        instance: session.instance,
        pid: session.pid,
        pinned_by: session.pin,
    };
    sessions.into_iter().map(describe).collect()
}

fn list(context: &Context<'_>) -> Result<Vec<ClientSession>> {
    list_on(context, |_| true)
}

/// The sessions in the tables of some hosts' proxies, which are those that the instances there have.
pub(super) fn list_on(context: &Context<'_>, is_asked: impl Fn(&str) -> bool) -> Result<Vec<ClientSession>> {
    Ok(ask_proxies::<Vec<ClientSession>>(context, is_asked, Call::List, None)?.concat())
}

/// Asks the proxies of these hosts at once. Each session is in the table of one of them. It fails only if none answers, and warns otherwise.
fn ask_proxies<T: DeserializeOwned + Send>(
    context: &Context<'_>,
    is_asked: impl Fn(&str) -> bool,
    call: Call,
    selection: Option<&Selection>,
) -> Result<Vec<T>> {
    let layout = context.layout()?;
    let cluster = Cluster::load(&layout)?;
    let socket = configuration::of_proxy(&layout, &cluster)?.handover_socket;
    let socket = socket.ok_or_else(|| {
        error!(InvalidConfiguration, "the proxy does not track sessions: `handover_socket` is null in config/proxy.json";
            "query pg_stat_activity or SHOW PROCESSLIST instead")
    })?;
    let exchange = |socket: PathBuf| -> Result<T> {
        let mut stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.write_all(call.to_string().as_bytes())?;
        if let Some(selection) = selection {
            stream.read_exact(&mut [0])?;
            stream.write_all(&serde_json::to_vec(selection)?)?;
            stream.shutdown(Shutdown::Write)?;
        }
        Ok(Connection::new(stream, Limits::new(ANSWER_BYTES_MAX, ANSWER_TIMEOUT)).receive()?)
    };
    let unavailable = || error!(Unavailable, "the proxy does not answer"; "`borealis status` shows its state");
    let Some(hosts) = Hosts::load(&layout)? else {
        return Ok(vec![exchange(socket).with_context(unavailable)?]);
    };
    let answers: Vec<T> = std::thread::scope(|scope| {
        let mut asked = Vec::new();
        for (name, _) in hosts
            .members
            .iter()
            .filter(|(name, host)| host.runs_proxies() && is_asked(name))
        {
            let socket = if *name == hosts.own {
                socket.clone()
            } else {
                remote_socket(&layout, name, "endpoint")
            };
            asked.push((name, scope.spawn(move || exchange(socket))));
        }
        let answers = asked.into_iter().filter_map(|(name, thread)| {
            let warn = |error| {
                context.warn(format!(
                    "the proxy of {name} does not answer, so its sessions are left out: {error}"
                ))
            };
            thread.join().expect("the exchange does not panic").map_err(warn).ok()
        });
        answers.collect()
    });
    match answers.is_empty() {
        true => Err(unavailable().into()),
        false => Ok(answers),
    }
}
