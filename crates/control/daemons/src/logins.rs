//! Answers what an instance's database server asks about logins.
//!
//! Invariants:
//! - Requests run on threads of their own, so no commit waits for them.
//! - The server learns only whether a token is accepted. The reason goes to the audit log, and the token nowhere.

mod decision;
mod known_keys;

use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use audit_log::{Entry, Kind};
use cluster_config::setup::certificates;
use cluster_records::addresses::{AddressBook, Route};
use cluster_records::hosts::Hosts;
use cluster_records::layout::{Cluster, Layout};
use compute::metrics::{IAM_STALE_CHECKS, IAM_TOKENS};
use control_api::time::Time;
use local_requests::blocking::{self, Connection};
use login_messages::{Request, TokenLogin};

use crate::server_socket;
use decision::{Addresses, Audience};
use known_keys::KnownKeys;

/// The requests that are served at a time. Others wait in the socket's queue.
const THREADS_COUNT: usize = 4;

struct Service {
    layout: Layout,
    instance: String,
    listener: UnixListener,
    keys: Arc<KnownKeys>,
}

/// Serves the socket in an instance's folder until the process ends.
pub(crate) fn serve(layout: &Layout, cluster: &Cluster, folder: &Path, instance: &str) -> Result<()> {
    let listener = server_socket::listen(folder, login_messages::SOCKET)?;
    let service = Arc::new(Service {
        layout: layout.clone(),
        instance: instance.to_owned(),
        listener,
        keys: KnownKeys::follow(layout, &cluster.identity.id)?,
    });
    for service in std::iter::repeat_n(service, THREADS_COUNT) {
        std::thread::Builder::new()
            .name("logins".to_owned())
            .spawn(move || service.run())?;
    }
    Ok(())
}

impl Service {
    fn run(&self) {
        blocking::serve(
            &self.listener,
            |stream| self.answer(stream),
            |error| tracing::debug!(%error, "logins.disconnect"),
        );
    }

    fn answer(&self, stream: UnixStream) -> std::io::Result<()> {
        let mut connection = Connection::new(stream, login_messages::LIMITS);
        match connection.receive()? {
            // While the setting is unknown, a password must not replace a token.
            Request::IsIamEnabled => connection.send(&self.keys.latest().rules.is_none_or(|rules| rules.is_enabled)),
            Request::VerifyToken(login) => connection.send(&self.verify(&login)),
        }
    }

    fn verify(&self, login: &TokenLogin) -> bool {
        let entry = Entry::new(Kind::Login, "verify-token")
            .method("iam")
            .user(&login.user)
            .client(&login.client);
        let (entry, is_accepted) = self
            .decide(login, entry.clone())
            .unwrap_or_else(|error| (entry.failed(format!("{error:#}")), false));
        audit_log::record(entry);
        IAM_TOKENS.add(usize::from(!is_accepted), 1);
        is_accepted
    }

    /// Returns the completed entry for the audit log, and whether the token is accepted.
    fn decide(&self, login: &TokenLogin, entry: Entry) -> Result<(Entry, bool)> {
        let latest = self.keys.latest();
        let rules = latest
            .rules
            .context("the metadata store has not answered since the instance started")?;
        if latest.is_stale {
            IAM_STALE_CHECKS.increment();
        }
        let (token, key) = match rules.identify(login) {
            Ok(identified) => identified,
            Err(refusal) => return Ok((entry.refused(refusal), false)),
        };
        let entry = entry.object(&key.id).detail(&key.name);
        Ok(match self.audience()?.admit(token, key, &login.user, Time::now()) {
            Ok(()) => (entry, true),
            Err(refusal) => (entry.refused(refusal), false),
        })
    }

    /// The files are read for each token, because endpoints and hosts change while the instance runs.
    fn audience(&self) -> Result<Audience> {
        let (cluster, hosts) = (Cluster::load(&self.layout)?, Hosts::load(&self.layout)?);
        let book = AddressBook::load(&self.layout, self.layout.network()?)?;
        let names = certificates::required_names(&self.layout, &book.network, hosts.as_ref())?;
        let mut own = Addresses::default();
        for Route { address, ports, .. } in cluster.routes() {
            own.hosts.extend([
                address.loopback.to_string(),
                book.ip(&address).to_string(),
                book.host(&address),
            ]);
            own.ports.extend(ports);
        }
        // Only another host knows which addresses of its range are this cluster's.
        let others = hosts
            .iter()
            .flat_map(Hosts::others)
            .filter(|_| book.network.range().is_some());
        own.hosts.extend(others.flat_map(|(_, host)| host.names.clone()));
        let mut ports = vec![cluster.port];
        ports.extend(cluster.reader_port);
        ports.extend(cluster.endpoints.iter().map(|endpoint| endpoint.port));
        ports.extend(
            cluster
                .instances
                .iter()
                .filter(|one| one.name == self.instance)
                .map(|own| own.port),
        );
        Ok(Audience {
            cluster: self.layout.name().to_owned(),
            shared: Addresses {
                hosts: certificates::with_loopback_names(&names),
                ports,
            },
            own,
        })
    }
}
