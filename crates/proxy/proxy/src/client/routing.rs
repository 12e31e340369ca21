//! Finding a backend for a client: first an instance that takes clients, then a pool slot there.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use metadata_store::message::Instance;
use tokio::net::TcpStream;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, timeout};

use super::Endpoint;
use super::forwarding::Remote;
use crate::backend::{Backend, First};
use crate::boxed::boxed;
use crate::handover::{Introduced, PooledBackend};
use crate::hosts::regions::foreign_region;
use crate::hosts::relay::Relayed;
use crate::logins::PendingLogin;
use crate::metrics::{HELD, Reason, WAITING};
use crate::pool::{Granted, GroupSender, PoolSlot, Ticket};
use crate::pooled_session::Notes;
use crate::rebalancing::Placement;
use crate::refusals;
use crate::slots::{Grant, PoolKey};
use crate::startup::{Startup, StartupError, fatal};

/// The first pause before a held client's connection is tried again; grows by a 32nd up to [`RETRY_PAUSE_MAX`].
pub(super) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(2);
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_millis(100);
/// A held client tries by itself after so long in line: the first one may be one that no server answers.
pub(super) const LINE_LIMIT: Duration = Duration::from_secs(1);
/// The others stay in line for so long after the first has found a server: its backend writes the files from which theirs start.
const HEAD_START: Duration = Duration::from_millis(15);

/// What a client needs.
pub(super) struct RouteRequest<'a> {
    /// What a new backend is sent.
    pub(super) startup: &'a Startup,
    /// Whose pool slot it takes; `None` for a message that begins no session.
    pub(super) pool_key: Option<&'a PoolKey>,
    pub(super) may_be_superuser: bool,
    /// When its request began to wait for a backend.
    pub(super) since: std::time::Instant,
    /// Where it was, and stays if it can.
    pub(super) instance: Option<Instance>,
    /// A connection to that instance, on which it was told that there is no encryption.
    pub(super) declined: Option<Backend>,
    /// A client of another host is served by the instance that it came for, or returns there.
    pub(super) relayed: Option<&'a Relayed>,
    /// It needs a tunnel even to an instance on this host.
    pub(super) has_backlog: bool,
}

/// A client whose message a new backend has taken.
pub(super) struct Routed {
    pub(super) instance: Instance,
    pub(super) backend: Backend,
    /// What the backend did with the message.
    pub(super) first: First,
    pub(super) slot: Option<PoolSlot>,
}

/// What a client gets.
pub(super) enum Found {
    New(Routed),
    /// A backend that has given another client back.
    Free(Instance, PoolSlot, PooledBackend),
    /// Such a one, which will let this new client in.
    Offered(Notes, PoolSlot, PooledBackend),
    /// A backend that has a multiplexed group.
    Invited(Instance, GroupSender),
    /// An instance on another host.
    Remote(Box<Remote>),
    /// Another proxy: that of the client's own host, or the successor of this one.
    Elsewhere,
    Nothing(Refusal),
}

/// Why it gets nothing.
pub(super) struct Refusal {
    pub(super) reason: Reason,
    pub(super) text: String,
}

impl Refusal {
    pub(super) fn too_many_logins() -> Refusal {
        Refusal {
            reason: Reason::TooManyLogins,
            text: "borealis: too many connections from this address are waiting to log in".to_owned(),
        }
    }

    pub(super) fn headless() -> Refusal {
        Refusal {
            reason: Reason::NoWriter,
            text: "this secondary region has no readers: connect to its cluster endpoint".to_owned(),
        }
    }

    pub(super) fn without_place() -> Refusal {
        Refusal {
            reason: Reason::NoPlace,
            text: "the cluster endpoint has reached its connection limit".to_owned(),
        }
    }
}

#[allow(
    clippy::large_enum_variant,
    reason = "it is only returned, and a box would cost an allocation for each attachment"
)]
enum Step {
    Found(Found),
    Queued(Instance, Ticket),
}

impl Endpoint {
    /// Counts a client on this instance. One of another host is counted by the proxy there.
    pub(super) fn place(&self, instance: &Instance, relayed: Option<&Arc<Relayed>>) -> Placement {
        let spread = self.spread.as_ref().filter(|_| relayed.is_none());
        spread.map(|spread| spread.balancer.place(instance)).unwrap_or_default()
    }

    /// Waits until a remote client's address may start another login. `false`: the wait took too long, or the client gave up.
    pub(super) async fn start_login(&self, login: &PendingLogin, client: &TcpStream) -> bool {
        tokio::select! {
            biased;
            started = timeout(self.wait, login.start()) => started.is_ok(),
            () = gone(client) => false,
        }
    }

    /// Waits until there is a backend for the client, within the limits.
    pub(super) async fn find(
        &self,
        client: &TcpStream,
        route_request: RouteRequest<'_>,
    ) -> Result<Found, StartupError> {
        let is_cancel = route_request.startup.is_cancel();
        let relayed = route_request.relayed;
        tokio::select! {
            biased;
            () = self.must_return(relayed) => Ok(Found::Elsewhere),
            found = self.find_in_time(route_request) => Ok(found),
            // Nobody is left to be connected. Who cancels a query may well leave at once.
            () = gone(client), if !is_cancel => Err(StartupError::Gone),
        }
    }

    /// Returns when a client of another host should no longer wait here; never for a client of this host.
    pub(super) async fn must_return(&self, relayed: Option<&Relayed>) {
        let Some(relayed) = relayed else {
            return std::future::pending().await;
        };
        boxed(async {
            tokio::select! {
                () = relayed.recalled() => {}
                () = self.unfit(&relayed.instance) => {}
            }
        })
        .await;
    }

    /// The instances that take this endpoint's clients now.
    pub(super) fn instances(&self) -> Vec<Instance> {
        match &self.spread {
            Some(spread) => spread.available(),
            None => self.writer.borrow().iter().cloned().collect(),
        }
    }

    async fn find_in_time(&self, mut route_request: RouteRequest<'_>) -> Found {
        let (mut granted, deadline) = (None, Instant::now() + self.wait);
        loop {
            let (instance, mut ticket) = match timeout(self.hold, self.route(&mut route_request, granted.take())).await
            {
                Ok(Step::Found(found)) => return found,
                Ok(Step::Queued(instance, ticket)) => (instance, ticket),
                Err(_) => return Found::Nothing(self.without_server()),
            };
            let _counted = WAITING.hold();
            tokio::select! {
                biased;
                slot = ticket.granted() => granted = Some(slot),
                () = self.unfit(&instance) => {}
                () = tokio::time::sleep_until(deadline) => return Found::Nothing(self.without_backend(&ticket)),
            }
            route_request.instance = Some(instance);
        }
    }

    /// Waits for a pool slot for a client with TLS, whose handshake has bound it to this instance. `None`: it has none, and is not
    /// attached.
    pub(super) async fn slot(
        &self,
        instance: &Instance,
        client: Introduced,
    ) -> io::Result<Option<(Startup, PoolSlot)>> {
        let Some(pools) = &self.pools else { return Ok(None) };
        let mut ticket = pools
            .of(instance)
            .wait(std::time::Instant::now(), &client.startup.pool_key(), true, None);
        let counted = WAITING.hold();
        let Ok(granted) = client
            .startup
            .wait_for_server(timeout(self.wait, ticket.granted()))
            .await
        else {
            let refusal = self.without_backend(&ticket);
            refusals::record(refusal.reason, &client.startup);
            client.refuse(&fatal(refusal.reason.code(), &refusal.text)).await?;
            return Ok(None);
        };
        drop(counted);
        let Granted::PoolSlot(slot, grant) = granted else {
            unreachable!("no multiplexed group is without a fingerprint");
        };
        if let Grant::InPlaceOf(free) = grant {
            free.given.retire().await;
        }
        Ok(Some((client.admit(), slot)))
    }

    /// Tries one instance after the other, as often as it takes. `granted` is a pool slot on the instance of the request.
    async fn route(&self, route_request: &mut RouteRequest<'_>, mut granted: Option<Granted>) -> Step {
        let (mut writer, _counted) = (self.writer.clone(), HELD.hold());
        let (mut pause, mut first_in_line, mut has_waited) = (RETRY_PAUSE_MIN, None, false);
        loop {
            let (named, last) = (writer.borrow_and_update().clone(), route_request.instance.take());
            let last = last.or_else(|| Some(route_request.relayed?.instance.clone()));
            let is_promoted = self.spread.is_none()
                && named
                    .as_ref()
                    .is_some_and(|named| self.peers.host_of(named).is_none() && self.postmasters.is_reader(named));
            let known = match &self.spread {
                Some(spread) => last
                    .clone()
                    .filter(|last| spread.available().contains(last))
                    .or_else(|| spread.next()),
                None => named.filter(|_| !is_promoted),
            };
            let (granted, declined) = (
                granted.take().filter(|_| known == last),
                route_request.declined.take().filter(|_| known == last),
            );
            if let Some(known) = known {
                tokio::select! {
                    biased;
                    tried = self.try_at(&known, route_request, granted, declined) => match tried {
                        Ok(step) => {
                            if let Some(line) = first_in_line.filter(|_| has_waited) {
                                tokio::spawn(async move {
                                    tokio::time::sleep(HEAD_START).await;
                                    drop(line);
                                });
                            }
                            return step;
                        }
                        Err(error) => tracing::debug!(%error, writer = %known.name, "proxy.hold"),
                    },
                    // One that accepts but does not answer is left.
                    () = self.unfit(&known) => continue,
                }
            }
            if self.is_headless() {
                return Step::Found(Found::Nothing(Refusal::headless()));
            }
            self.demand.notify_one();
            self.doorway.note_held();
            // A new writer that got them all at once would let none in before it is done with all.
            if first_in_line.is_none() {
                first_in_line = self.wait_in_line().await;
                continue;
            }
            // During a promotion the writer's name is known, and the control process has better things to do.
            if !is_promoted {
                self.asking.notify_one();
            }
            has_waited = true;
            tokio::select! {
                () = tokio::time::sleep(pause) => pause = (pause + pause / 32).min(RETRY_PAUSE_MAX),
                Ok(()) = writer.changed() => pause = RETRY_PAUSE_MIN,
            }
        }
    }

    /// `None`: the client tries by itself. All do so at a new writer in another region, because each tunnel takes several round trips.
    async fn wait_in_line(&self) -> Option<OwnedMutexGuard<()>> {
        let (mut writer, before) = (self.writer.clone(), self.writer.borrow().clone());
        let is_new_and_foreign = |now: &Option<Instance>| {
            *now != before && now.as_ref().is_some_and(|now| foreign_region(&now.name).is_some())
        };
        tokio::select! {
            first = timeout(LINE_LIMIT, self.line.clone().lock_owned()) => first.ok(),
            Ok(_) = writer.wait_for(is_new_and_foreign) => None,
        }
    }

    async fn try_at(
        &self,
        instance: &Instance,
        route_request: &RouteRequest<'_>,
        mut granted: Option<Granted>,
        mut declined: Option<Backend>,
    ) -> Result<Step, StartupError> {
        let is_remote = self.peers.host_of(instance).is_some();
        if route_request
            .relayed
            .is_some_and(|relayed| is_remote || relayed.instance != *instance)
        {
            return Ok(Step::Found(Found::Elsewhere));
        }
        if is_remote || route_request.has_backlog {
            return Ok(Step::Found(Found::Remote(self.open_tunnel(instance).await?)));
        }
        // Only a new backend learns that its client may only read.
        let may_reuse = route_request.startup.can_reuse_backend() && !self.is_read_only();
        if let Some((pools, pool_key)) = self
            .pools
            .as_ref()
            .zip(route_request.pool_key)
            .filter(|_| granted.is_none())
        {
            let startup = may_reuse.then(|| route_request.startup.message().clone());
            let mut ticket =
                pools
                    .of(instance)
                    .wait(route_request.since, pool_key, route_request.may_be_superuser, startup);
            granted = ticket.at_once();
            if granted.is_none() {
                return Ok(Step::Queued(instance.clone(), ticket));
            }
        }
        let slot = match granted {
            Some(Granted::Invitation(sender)) => return Ok(Step::Found(Found::Invited(instance.clone(), sender))),
            Some(Granted::PoolSlot(slot, Grant::Free(free))) => {
                return Ok(Step::Found(Found::Free(instance.clone(), slot, free)));
            }
            Some(Granted::PoolSlot(slot, Grant::InPlaceOf(mut free))) => {
                let offer = if may_reuse {
                    free.offer(route_request.startup).await
                } else {
                    None
                };
                if let Some((key, is_superuser)) = offer.filter(|(key, _)| !self.handovers.pooled_sessions.has(*key)) {
                    let notes = Notes::new(route_request.startup, key, is_superuser, instance.clone());
                    return Ok(Step::Found(Found::Offered(notes, slot, free)));
                }
                // PostgreSQL forks meanwhile. The new process takes the old one's place only when it has the client's message.
                let ((), connected) = tokio::join!(
                    free.given.retire(),
                    self.connected(route_request.startup, instance, declined)
                );
                declined = Some(connected?);
                Some(slot)
            }
            Some(Granted::PoolSlot(slot, Grant::Room)) => Some(slot),
            None => None,
        };
        let (backend, first) = self.ask(route_request.startup, instance, declined).await?;
        Ok(Step::Found(Found::New(Routed {
            instance: instance.clone(),
            backend,
            first,
            slot,
        })))
    }

    pub(super) async fn ask(
        &self,
        startup: &Startup,
        instance: &Instance,
        declined: Option<Backend>,
    ) -> Result<(Backend, First), StartupError> {
        let mut backend = self.connected(startup, instance, declined).await?;
        let first = backend.ask(startup).await?;
        Ok((backend, first))
    }

    async fn connected(&self, startup: &Startup, instance: &Instance, already: Option<Backend>) -> io::Result<Backend> {
        if let Some(backend) = already {
            return Ok(backend);
        }
        // The state of a returning session says whether it is read-only.
        let (origin, is_read_only) = (startup.origin.clone(), self.is_read_only() && !startup.is_returning);
        Backend::connect(&self.postmasters, instance, &self.handovers, origin, is_read_only).await
    }

    /// Returns once this instance takes no new clients of the endpoint any more.
    pub(super) async fn unfit(&self, instance: &Instance) {
        match &self.spread {
            Some(spread) => spread.left(instance).await,
            None => self.replaced(instance).await,
        }
    }

    fn without_backend(&self, ticket: &Ticket) -> Refusal {
        Refusal {
            reason: Reason::NoBackend,
            text: format!(
                "borealis: no backend was free for {:?}: {}",
                self.wait,
                ticket.in_the_way()
            ),
        }
    }

    /// Whether this endpoint needs a server in a region that has none, so that it would hold its clients in vain.
    pub(super) fn is_headless(&self) -> bool {
        self.spread.is_some() && self.peers.is_region_headless()
    }

    pub(super) fn without_server(&self) -> Refusal {
        let writer = self.writer.borrow();
        let primary = writer.as_ref().and_then(|writer| foreign_region(&writer.name));
        let text = match (&self.spread, primary) {
            (Some(_), _) => "no instance of this endpoint is available",
            (None, Some(primary)) => &format!("the writer in the primary region, {primary}, is unreachable"),
            (None, None) => "there is no writer: a failover takes longer than the endpoint holds connections",
        };
        Refusal {
            reason: Reason::NoWriter,
            text: text.to_owned(),
        }
    }
}

/// Returns when the client has closed its connection; never if it says something instead.
pub(super) async fn gone(client: &TcpStream) {
    let mut first = [0];
    if let Ok(1) = client.peek(&mut first).await {
        std::future::pending::<()>().await;
    }
}
