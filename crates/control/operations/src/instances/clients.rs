//! Lists and terminates the sessions of the endpoints, through the proxy's handover socket.

use std::io::{BufReader, Read, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cluster_config::engine_name::{EngineFacts, Feature};
use cluster_config::layout::Cluster;
use cluster_config::setup::configuration;
use control_api::instances::{Client, ListClients, TerminateClients, Termination};
use control_api::{Plan, error, require};
use proxy::{ClientSession, Selection};
use serde::de::DeserializeOwned;
use wire_format::handover::Call;

use crate::context::{Change, Context, Query};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

impl Query for ListClients {
    fn run(self, context: &Context<'_>) -> Result<Vec<Client>> {
        let mut clients = described(ask_proxy(context, Call::List, None)?);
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
        let mut sessions: Vec<ClientSession> = ask_proxy(context, Call::List, None)?;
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
        let outcome: proxy::Termination = ask_proxy(context, Call::Terminate, Some(&selection(&self)?))?;
        let (terminated, pending) = (described(outcome.terminated), described(outcome.pending));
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

fn ask_proxy<T: DeserializeOwned>(context: &Context<'_>, call: Call, selection: Option<&Selection>) -> Result<T> {
    let layout = context.layout()?;
    let cluster = Cluster::load(&layout)?;
    cluster.engine.require(Feature::ConnectionPooling)?;
    let socket = configuration::of_proxy(&layout, &cluster)?.handover_socket;
    let socket = socket.ok_or_else(|| {
        error!(InvalidConfiguration, "the proxy does not track sessions: `handover_socket` is null in config/proxy.json";
            "query pg_stat_activity instead")
    })?;
    let exchange = || -> Result<T> {
        let mut stream = UnixStream::connect(&socket)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.write_all(call.to_string().as_bytes())?;
        if let Some(selection) = selection {
            stream.read_exact(&mut [0])?;
            stream.write_all(&serde_json::to_vec(selection)?)?;
            stream.shutdown(Shutdown::Write)?;
        }
        Ok(serde_json::from_reader(BufReader::new(stream))?)
    };
    exchange().context(error!(Unavailable, "the proxy does not answer"; "`borealis status` shows its state"))
}
