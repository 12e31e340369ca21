//! One client, from its first message to its end.

mod arrivals;
mod attachment;
mod cancel;
mod detached;
mod forwarding;
mod multiplexing;
mod mysql;
mod remote;
mod roles;
mod routing;

use std::borrow::Borrow;
use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use metadata_store::message::Instance;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify, oneshot, watch};
use tokio::time::Instant;
use wire_format::handover::{Handover, Server};

use crate::access::Access;
use crate::backend::{Backend, First};
use crate::boxed::boxed;
use crate::doorway::{Doorway, Place};
use crate::handover::{Handovers, Introduced, Login, Wanted};
use crate::hosts::mirror::Portable;
use crate::hosts::peers::Peers;
use crate::hosts::relay::Relayed;
use crate::lock::locked;
use crate::logins::Logins;
use crate::metrics::{CUT, HANDED_OVER, HOLD_SECONDS, Reason, TO_FREE_BACKENDS};
use crate::passage::OneWay;
use crate::pool::{PoolSlot, Pools};
use crate::pooled_session::{Notes, PooledSession};
use crate::postmaster::Postmasters;
use crate::refusals;
use crate::shared_state_file::SharedStateFile;
use crate::shutdown::Shutdown;
use crate::spread::Spread;
use crate::startup::{self, ACCEPTED, DECLINED, Startup, StartupError, decline};
use attachment::{Attached, Next};
use forwarding::Remote;
use routing::{Found, Refusal, RouteRequest, Routed};

/// How long what a backend has sent may take to reach a client before its handover is given up.
const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// Only a new process tells whether PostgreSQL encrypts. While free backends let clients in, its no stands for so long.
const DECLINE_TERM: Duration = Duration::from_millis(100);

/// What clients speak.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Protocol {
    /// They are attached to backends, and detached.
    #[default]
    Postgresql,
    /// They stay with a server until it exits or leaves the endpoint.
    Mysql,
}

/// What the endpoint's clients share.
pub(crate) struct Endpoint {
    pub(crate) protocol: Protocol,
    /// It is the same on all hosts.
    pub(crate) port: u16,
    pub(crate) peers: Arc<Peers>,
    pub(crate) shutdown: Arc<Shutdown>,
    pub(crate) writer: watch::Receiver<Option<Instance>>,
    /// `None`: its clients go to the writer.
    pub(crate) spread: Option<Spread>,
    pub(crate) postmasters: Postmasters,
    pub(crate) handovers: Arc<Handovers>,
    /// `None`: no client is attached, so no backend is shared.
    pub(crate) pools: Option<Arc<Pools>>,
    /// Has the proxy ask at once who the writer is.
    pub(crate) asking: Arc<Notify>,
    /// Resumes the cluster if it is paused.
    pub(crate) demand: Arc<Notify>,
    /// How long a client is held while there is no writer.
    pub(crate) hold: Duration,
    /// How long it waits for a backend.
    pub(crate) wait: Duration,
    /// Whether PostgreSQL began to encrypt when a client last asked for it.
    pub(crate) encrypts: AtomicBool,
    /// Until when the endpoint says by itself that there is no encryption.
    pub(crate) declines_until: std::sync::Mutex<Option<Instant>>,
    pub(crate) access: Arc<Access>,
    /// It admits only the logins that its rules name.
    pub(crate) is_of_db_proxy: bool,
    pub(crate) logins: Arc<Logins>,
    pub(crate) connection_ids: Arc<crate::connection_ids::ConnectionIds>,
    pub(crate) doorway: Doorway,
    /// Clients that were held stand in line here: the first one tries again for all.
    pub(crate) line: Arc<Mutex<()>>,
}

/// What a client has said first.
enum Beginning<'a> {
    Plain(Startup),
    /// It has asked for TLS, so only its backend can tell who it is.
    Encrypted(Place<'a>),
}

/// What has become of a new client on this host.
enum Admission {
    /// `None`: it was served to its end.
    Local(Option<Box<(Attached, PooledSession)>>),
    /// It waits for the answer to this message.
    Remote(TcpStream, Startup, Box<Remote>),
}

impl Admission {
    fn local(session: Option<(Attached, PooledSession)>) -> Admission {
        Admission::Local(session.map(Box::new))
    }

    /// For a client of another host, whose proxy routes this message again.
    fn returned(startup: &Startup) -> Admission {
        startup
            .relayed()
            .expect("only such a client returns")
            .give_back(startup.message().to_vec());
        Admission::Local(None)
    }
}

impl Endpoint {
    /// Serves a client to its end. One without a place may cancel a query, and is refused otherwise.
    pub(crate) async fn serve(&self, client: TcpStream, has_place: bool) -> Result<(), StartupError> {
        match self.role(&client)? {
            Some(role) => boxed(role.serve(boxed(self.serve_from(client, has_place, None)))).await,
            None => self.serve_from(client, has_place, None).await,
        }
    }

    async fn serve_from(
        &self,
        client: TcpStream,
        has_place: bool,
        relayed: Option<&Arc<Relayed>>,
    ) -> Result<(), StartupError> {
        // The cluster endpoint stands in at the alias of a reader endpoint that does not exist, but not across regions.
        if relayed.is_none() && self.peers.is_region_headless() && self.access.is_of_readers(client.local_addr()?) {
            return boxed(self.refuse_headless(client)).await;
        }
        if self.protocol == Protocol::Mysql {
            return Ok(boxed(self.serve_mysql(client, has_place, relayed)).await?);
        }
        // A client that was let in keeps no memory of that.
        match boxed(self.begin(client, has_place, relayed)).await? {
            Some((next, pooled)) => self.watch(next, pooled).await,
            None => Ok(()),
        }
    }

    /// Serves it until this host has its session, or else to its end.
    async fn begin(
        &self,
        mut client: TcpStream,
        has_place: bool,
        relayed: Option<&Arc<Relayed>>,
    ) -> Result<Option<(Next, PooledSession)>, StartupError> {
        if relayed.is_none() {
            client.set_nodelay(true)?;
            // As PostgreSQL does, who may get this very socket.
            rustix::net::sockopt::set_socket_keepalive(&client, true).map_err(io::Error::from)?;
        }
        let Some(mut startup) = self.first_message(&mut client, relayed).await? else {
            return Ok(None);
        };
        loop {
            let (mut waiting, first, remote) = match boxed(self.admit(client, startup, has_place)).await? {
                Admission::Local(session) => return Ok(session.map(|both| (Next::Attached(both.0), both.1))),
                Admission::Remote(client, first, remote) => (client, first, remote),
            };
            // The instance's proxy counts the login from here on.
            if let Some(login) = first.login() {
                login.finish();
            }
            let (state, instance) = (Portable::New(first.message().to_vec()), remote.instance.clone());
            startup = match boxed(self.forward(&mut waiting, state, *remote)).await? {
                Some(Portable::New(message)) => Startup::read_any(&mut &message[..]).await?,
                returned => return Ok(self.take_back(waiting, returned, instance)?),
            };
            (client, startup.origin) = (waiting, first.origin);
        }
    }

    /// Serves it until it is attached or is to be forwarded, or else to its end.
    async fn admit(
        &self,
        mut client: TcpStream,
        mut startup: Startup,
        has_place: bool,
    ) -> Result<Admission, StartupError> {
        let (mut declined, mut declined_at, mut held) = (None, None, Duration::ZERO);
        let is_answer_known = locked(&self.declines_until).is_some_and(|until| Instant::now() < until);
        if has_place && (startup.is_direct_tls() || (startup.asks_for_encryption() && !is_answer_known)) {
            let place = self.doorway.enter(self.hold / 3).await;
            // PostgreSQL's answer is the endpoint's.
            let mut routed = match self.hold(&client, &startup, None, &mut held).await? {
                Found::New(routed) => routed,
                Found::Remote(remote) => return Ok(Admission::Remote(client, startup, remote)),
                Found::Elsewhere => return Ok(Admission::returned(&startup)),
                Found::Nothing(refusal) => return self.refuse(client, &startup, refusal).await,
                Found::Free(..) | Found::Invited(..) | Found::Offered(..) => {
                    unreachable!("it has asked for no pool slot")
                }
            };
            let answered = |word| matches!(&routed.first, First::Answered(answer) if answer == word);
            if startup.asks_for_encryption() {
                self.encrypts.store(answered(ACCEPTED), Ordering::Relaxed);
            }
            if !answered(DECLINED) {
                let _counted = self.place(&routed.instance, startup.relayed());
                return self
                    .connect(routed, client, Beginning::Encrypted(place), held)
                    .await
                    .map(Admission::local);
            }
            drop(place);
            declined_at = Some(Instant::now());
            startup = decline(&mut client, &startup).await?;
            routed.backend.answered += DECLINED.len();
            declined = Some(routed);
        } else if startup.asks_for_encryption() && (is_answer_known || !self.encrypts.load(Ordering::Relaxed)) {
            startup = decline(&mut client, &startup).await?;
        }
        // A query can be cancelled also when every place is taken.
        if !has_place && !startup.is_cancel() {
            return self.refuse(client, &startup, Refusal::without_place()).await;
        }
        // Before version 17, libpq sends its cancel requests without TLS.
        if startup.is_cancel() {
            if self.cancel_pooled(&startup).await {
                return Ok(Admission::Local(None));
            }
            // The request starts a PostgreSQL process, as a login does.
            if let Some(login) = startup.login() {
                login.start().await;
            }
            if self.spread.is_some() || self.peers.exist() {
                self.broadcast_cancel(&startup).await;
                return Ok(Admission::Local(None));
            }
        } else if let Some(refusal) = self.plaintext_refusal(&startup) {
            return self.refuse(client, &startup, refusal).await;
        }
        match self.hold(&client, &startup, declined, &mut held).await? {
            Found::New(routed) => {
                let _counted = self.place(&routed.instance, startup.relayed());
                let session = self.connect(routed, client, Beginning::Plain(startup), held).await?;
                Ok(Admission::local(session))
            }
            Found::Remote(remote) => Ok(Admission::Remote(client, startup, remote)),
            Found::Elsewhere => Ok(Admission::returned(&startup)),
            Found::Offered(notes, slot, free) => {
                if let Some(declined_at) = declined_at {
                    *locked(&self.declines_until) = Some(declined_at + DECLINE_TERM);
                }
                HOLD_SECONDS.observe_duration(held);
                HANDED_OVER.increment();
                TO_FREE_BACKENDS.increment();
                let client = client.into_std()?;
                let pooled = self.register(notes, client.peer_addr().ok());
                pooled.begin(&free.shared_state)?;
                Ok(Admission::local(Some((
                    Attached::to_free(client, slot, free).await,
                    pooled,
                ))))
            }
            Found::Nothing(refusal) => self.refuse(client, &startup, refusal).await,
            Found::Free(..) | Found::Invited(..) => {
                unreachable!("no free backend and no multiplexed group is without a fingerprint")
            }
        }
    }

    /// Waits until a backend has taken a new client's message, and adds that time to `held`. `declined` has the connection on
    /// which the client was told that there is no encryption.
    async fn hold(
        &self,
        client: &TcpStream,
        startup: &Startup,
        declined: Option<Routed>,
        held: &mut Duration,
    ) -> Result<Found, StartupError> {
        let (began, pool_key) = (Instant::now(), startup.pool_key());
        let (instance, declined) = declined.map(|routed| (routed.instance, routed.backend)).unzip();
        let route_request = RouteRequest {
            startup,
            pool_key: (startup.begins_session() && !startup.is_replication()).then_some(&pool_key),
            may_be_superuser: true,
            since: began.into(),
            instance,
            declined,
            relayed: startup.relayed().map(Arc::as_ref),
            has_backlog: false,
        };
        let found = startup.wait_for_server(self.find(client, route_request)).await?;
        *held += began.elapsed();
        Ok(found)
    }

    /// Returns when this instance is the writer no more. A reader's clients stay, also when it becomes the writer; then they go with its
    /// writer epoch.
    fn replaced<I: Borrow<Instance>>(&self, instance: I) -> impl Future<Output = ()> + use<I> {
        let (mut writer, mut was_writer) = (self.writer.clone(), self.spread.is_none());
        let is_replaced = move |now: &Option<Instance>| {
            let is_writer = now.as_ref() == Some(instance.borrow());
            now.is_some() && std::mem::replace(&mut was_writer, is_writer) && !is_writer
        };
        async move {
            if writer.wait_for(is_replaced).await.is_err() {
                // The proxy is ending, and its clients stay with their backends.
                std::future::pending().await
            }
        }
    }

    /// Lets a client talk to the backend that has taken its first message.
    async fn connect(
        &self,
        routed: Routed,
        client: TcpStream,
        beginning: Beginning<'_>,
        held: Duration,
    ) -> Result<Option<(Attached, PooledSession)>, StartupError> {
        HOLD_SECONDS.observe_duration(held);
        let is_replaced = self.replaced(&routed.instance);
        tokio::pin!(is_replaced);
        let (mut login, encrypted) = match beginning {
            Beginning::Plain(startup) => (Some(startup).zip(routed.slot), None),
            Beginning::Encrypted(place) => (None, Some((place, routed.backend.session.introduction()))),
        };
        let is_plain = encrypted.is_none();
        let finding_slot = async {
            if let Some((place, introduction)) = encrypted {
                login = self.slot_when_introduced(&routed.instance, place, introduction).await?;
            }
            std::future::pending::<io::Result<!>>().await
        };
        let (client, wanted) = tokio::select! {
            Err(error) = finding_slot => return Err(error.into()),
            passed = pass(client, routed.backend, routed.first) => match passed? {
                Some(handed) => handed,
                None => return Ok(None),
            },
            () = &mut is_replaced => {
                CUT.increment();
                tracing::info!("proxy.cut: the writer was replaced");
                return Ok(None);
            }
        };
        // No longer watched for what the client says: that is the backend's now.
        let client = client.into_std()?;
        if login
            .as_ref()
            .is_some_and(|(startup, _)| !self.has_room(startup, &routed.instance, &wanted.handover))
        {
            // The backend reports this refusal to the audit log.
            crate::metrics::refused(Reason::NoBackend);
            // Only the backend can tell a client with TLS.
            wanted.reject(client.as_fd()).await;
            return Ok(None);
        }
        HANDED_OVER.increment();
        if let Some((startup, slot)) = login {
            let Handover { key, is_superuser, .. } = wanted.handover;
            let notes = Notes::new(&startup, key, is_superuser, routed.instance.clone());
            let (pooled, shared_state) = (self.register(notes, client.peer_addr().ok()), SharedStateFile::new()?);
            pooled.begin(&shared_state)?;
            let login = (is_plain && startup.can_reuse_backend() && !startup.needs_negotiation()).then(|| Login {
                startup: startup.message().clone(),
                is_superuser,
            });
            return Ok(Some((
                Attached::to_new(client, slot, wanted, shared_state, login).await,
                pooled,
            )));
        }
        let mut given = wanted.give(&[client.as_fd()]).await;
        tokio::select! {
            () = given.ended() => {}
            () = is_replaced => {
                CUT.increment();
                tracing::info!("proxy.cut: the writer was replaced");
                // The backend has it, too: closing our end would cut nothing.
                client.shutdown(std::net::Shutdown::Both)?;
            }
        }
        Ok(None)
    }

    /// Whether an authenticated client may begin a session on this instance.
    fn has_room(&self, startup: &Startup, instance: &Instance, handover: &Handover) -> bool {
        let server = Server {
            port: handover.ends.server_port,
            is_writer: self.writer.borrow().as_ref() == Some(instance),
        };
        (self.pools.as_ref())
            .is_none_or(|pools| pools.admits(&self.handovers.pooled_sessions, server, &startup.pool_key(), handover))
    }

    /// A client with TLS before 1.3 is introduced only if it sends a cancel request.
    async fn slot_when_introduced<'a>(
        &'a self,
        instance: &Instance,
        mut place: Place<'a>,
        introduction: oneshot::Receiver<Introduced>,
    ) -> io::Result<Option<(Startup, PoolSlot)>> {
        match self.doorway.wait_for_handshake(&mut place, introduction).await {
            Ok(request) if request.startup.is_cancel() => {
                if !self.cancel_pooled(&request.startup).await {
                    self.broadcast_cancel(&request.startup).await;
                }
                Ok(None)
            }
            Ok(introduced) if introduced.startup.is_replication() => Ok(None),
            Ok(introduced) => self.slot(instance, introduced).await,
            Err(_) => Ok(None),
        }
    }

    /// Tells a client why it does not get in. One that asks for encryption reads that in plain only after it was told that there
    /// is none; where there is, an error is all that it understands.
    async fn refuse(
        &self,
        mut client: TcpStream,
        startup: &Startup,
        refusal: Refusal,
    ) -> Result<Admission, StartupError> {
        refusals::record(refusal.reason, startup);
        if startup.asks_for_encryption() && !self.encrypts.load(Ordering::Relaxed) {
            decline(&mut client, startup).await?;
        }
        startup::refuse(&mut client, refusal.reason.code(), &refusal.text).await?;
        Ok(Admission::Local(None))
    }
}

/// Passes bytes both ways until the server ends, or wants the client for itself. A client that only ended its own side still
/// gets the answers.
async fn pass(mut client: TcpStream, mut backend: Backend, first: First) -> io::Result<Option<(TcpStream, Wanted)>> {
    let mut requests = OneWay::new(backend.sent, &[]);
    let (mut answers, mut first) = match first {
        First::Answered(answer) => (OneWay::new(backend.answered, &answer), None),
        First::Wanted(wanted) => (OneWay::new(backend.answered, &[]), Some(wanted)),
    };
    loop {
        let wanted = match first.take() {
            Some(wanted) => wanted,
            None => {
                let (mut from_client, mut to_client) = client.split();
                let (mut from_server, mut to_server) = backend.stream.split();
                let requests = async {
                    requests.run(&mut from_client, &mut to_server).await?;
                    std::future::pending::<io::Result<()>>().await
                };
                tokio::select! {
                    failed = requests => return failed.map(|()| None),
                    ended = answers.run(&mut from_server, &mut to_client) => return ended.map(|()| None),
                    wanted = backend.session.wanted() => wanted,
                }
            }
        };
        // Nothing is lost by what was just dropped: see `OneWay`.
        let (sent, received) = (wanted.handover.sent, wanted.handover.received);
        let settled = async {
            while answers.passed() < sent && answers.step(&mut backend.stream, &mut client).await? {}
            Ok::<_, io::Error>(answers.passed() == sent)
        };
        let settled = tokio::time::timeout(SETTLE_LIMIT, settled).await.unwrap_or(Ok(false))?;
        if settled && requests.read() == received {
            return Ok(Some((client, wanted)));
        }
        wanted.refuse().await;
    }
}
