//! One client, from its first message to its end.

mod lending;

use std::io;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use control_plane::message::Instance;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify, watch};
use tokio::time::Instant;

use crate::backend::{Backend, First};
use crate::handover::{Handovers, Wanted};
use crate::loan::{Borrower, Borrowers, Loan};
use crate::metrics::{CUT, HANDED_OVER, HELD, HOLD_SECONDS, Reason, refused};
use crate::passage::OneWay;
use crate::postmaster::Postmasters;
use crate::spread::Spread;
use crate::startup::{self, ACCEPTED, DECLINED, Startup, StartupError};

/// The first pause before a held client's connection is tried again; grows by a 32nd up to [`RETRY_PAUSE_MAX`].
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(2);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(100);
/// A held client tries by itself after so long in line: the first one may be one that no server answers.
const LINE_LIMIT: Duration = Duration::from_secs(1);
/// How long a client may take for a message with which it begins, as PostgreSQL's `authentication_timeout`.
const STARTUP_LIMIT: Duration = Duration::from_secs(60);
/// How long what a backend has sent may take to reach a client before its handover is given up.
const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// How long one instance may take for a request to cancel a query.
const CANCEL_LIMIT: Duration = Duration::from_secs(1);

/// What the endpoint's clients share.
pub(crate) struct Endpoint {
    pub(crate) writer: watch::Receiver<Option<Instance>>,
    /// `None`: it is the cluster endpoint, whose clients go to the writer.
    pub(crate) spread: Option<Spread>,
    pub(crate) postmasters: Postmasters,
    pub(crate) handovers: Arc<Handovers>,
    pub(crate) borrowers: Arc<Borrowers>,
    /// Has the proxy ask at once who the writer is.
    pub(crate) asking: Arc<Notify>,
    /// How long a client is held while there is no writer.
    pub(crate) hold: Duration,
    /// Whether PostgreSQL began to encrypt when a client last asked for it.
    pub(crate) encrypts: AtomicBool,
    /// Clients that were held stand in line here: the first one tries again for all.
    pub(crate) line: Mutex<()>,
}

/// A client whose message a writer has taken.
struct Routed {
    instance: Instance,
    backend: Backend,
    /// What the backend did with the message.
    first: First,
    /// How long the client was held.
    held: Duration,
}

impl Endpoint {
    /// Serves a client to its end. One without a place may cancel a query, and is refused otherwise.
    pub(crate) async fn serve(&self, mut client: TcpStream, has_place: bool) -> Result<(), StartupError> {
        client.set_nodelay(true)?;
        // As PostgreSQL does, who may get this very socket.
        rustix::net::sockopt::set_socket_keepalive(&client, true).map_err(io::Error::from)?;
        let mut startup = next_message(&mut client).await?;
        let mut declined = None;
        if startup.asks_for_encryption() && has_place {
            // PostgreSQL's answer is the endpoint's.
            let Some(mut routed) = self.hold(&client, &startup, None).await? else {
                return self.refuse(client, &startup, Reason::NoWriter).await;
            };
            let answered = |word| matches!(&routed.first, First::Answered(answer) if answer == word);
            self.encrypts.store(answered(ACCEPTED), Ordering::Relaxed);
            if !answered(DECLINED) {
                return self.connect(routed, client, None).await;
            }
            startup = decline(&mut client).await?;
            routed.backend.answered += DECLINED.len();
            declined = Some(routed);
        } else if startup.asks_for_encryption() && !self.encrypts.load(Ordering::Relaxed) {
            startup = decline(&mut client).await?;
        }
        // A query can be cancelled also when every place is taken.
        if !has_place && !startup.is_cancel() {
            return self.refuse(client, &startup, Reason::NoPlace).await;
        }
        if let Some(borrower) = startup.cancel_key().and_then(|key| self.borrowers.of(key)) {
            self.cancel(&Startup::cancel(borrower.key), &borrower.instance).await;
            return Ok(());
        }
        if self.spread.is_some() && startup.is_cancel() {
            // The request does not tell whose session it is. All others ignore it.
            for instance in self.postmasters.known() {
                self.cancel(&startup, &instance).await;
            }
            return Ok(());
        }
        match self.hold(&client, &startup, declined).await? {
            Some(routed) => self.connect(routed, client, Some(startup)).await,
            None => self.refuse(client, &startup, Reason::NoWriter).await,
        }
    }

    async fn cancel(&self, request: &Startup, instance: &Instance) {
        let asked = tokio::time::timeout(CANCEL_LIMIT, self.ask(request, instance, None)).await;
        if !matches!(asked, Ok(Ok(_))) {
            tracing::debug!(instance = %instance.name, "proxy.cancel: it does not answer");
        }
    }

    /// Waits until a writer has taken the client's message; `None`: there was none for too long. `declined` has the connection on
    /// which the client was told that there is no encryption.
    async fn hold(
        &self,
        client: &TcpStream,
        startup: &Startup,
        declined: Option<Routed>,
    ) -> Result<Option<Routed>, StartupError> {
        let (began, _counted) = (Instant::now(), HELD.hold());
        let before = declined.as_ref().map_or(Duration::ZERO, |routed| routed.held);
        tokio::select! {
            routed = tokio::time::timeout(self.hold, self.route(startup, declined)) => Ok(routed.ok().map(|routed| Routed {
                held: before + began.elapsed(),
                ..routed
            })),
            // Nobody is left to be connected: a client says nothing before its message is answered. Who cancels a query may well
            // leave at once.
            () = gone(client), if !startup.is_cancel() => Err(StartupError::Gone),
        }
    }

    /// Hands the client's message to the current writer, as often as it takes. A writer that accepts but does not answer is
    /// left as soon as another one is named.
    async fn route(&self, startup: &Startup, mut declined: Option<Routed>) -> Routed {
        let mut writer = self.writer.clone();
        let (mut pause, mut first_in_line) = (RETRY_PAUSE_MIN, None);
        loop {
            let named = writer.borrow_and_update().clone();
            let known = match &self.spread {
                Some(spread) => declined
                    .as_ref()
                    .map(|routed| routed.instance.clone())
                    .or_else(|| spread.next()),
                None => named.filter(|named| !self.postmasters.is_reader(named)),
            };
            if let Some(known) = known {
                let kept = declined.take().filter(|routed| routed.instance == known);
                let left = async {
                    self.spread.as_ref()?.left(&known).await;
                    Some(())
                };
                tokio::select! {
                    asked = self.ask(startup, &known, kept.map(|routed| routed.backend)) => match asked {
                        Ok((backend, first)) => return Routed { instance: known.clone(), backend, first, held: Duration::ZERO },
                        Err(error) => tracing::debug!(%error, writer = %known.name, "proxy.hold"),
                    },
                    Ok(()) = writer.changed() => continue,
                    Some(()) = left => continue,
                }
            }
            // A new writer that got them all at once would let none in before it is done with all.
            if first_in_line.is_none() {
                first_in_line = tokio::time::timeout(LINE_LIMIT, self.line.lock()).await.ok();
                continue;
            }
            self.asking.notify_one();
            tokio::select! {
                () = tokio::time::sleep(pause) => pause = (pause + pause / 32).min(RETRY_PAUSE_MAX),
                Ok(()) = writer.changed() => pause = RETRY_PAUSE_MIN,
            }
        }
    }

    async fn ask(
        &self,
        startup: &Startup,
        instance: &Instance,
        kept: Option<Backend>,
    ) -> Result<(Backend, First), StartupError> {
        let mut backend = match kept {
            Some(backend) => backend,
            None => Backend::connect(&self.postmasters, instance, &self.handovers).await?,
        };
        let first = backend.ask(startup).await?;
        Ok((backend, first))
    }

    /// Returns when this instance is the writer no more. A reader's clients stay, also when it becomes the writer; then they go with its
    /// reign.
    async fn replaced(&self, instance: &Instance) {
        let (mut writer, mut was_writer) = (self.writer.clone(), self.spread.is_none());
        let is_replaced = |now: &Option<Instance>| {
            let is_writer = now.as_ref() == Some(instance);
            now.is_some() && std::mem::replace(&mut was_writer, is_writer) && !is_writer
        };
        if writer.wait_for(is_replaced).await.is_err() {
            // The proxy is ending, and its clients stay with their backends.
            std::future::pending().await
        }
    }

    /// Serves a client whose first message a server has taken. Only one with a `plain` startup message can have another backend.
    async fn connect(&self, routed: Routed, client: TcpStream, plain: Option<Startup>) -> Result<(), StartupError> {
        HOLD_SECONDS.observe_duration(routed.held);
        let is_replaced = self.replaced(&routed.instance);
        tokio::pin!(is_replaced);
        let (client, wanted) = tokio::select! {
            passed = pass(client, routed.backend, routed.first) => match passed? {
                Some(handed) => handed,
                None => return Ok(()),
            },
            () = &mut is_replaced => {
                CUT.increment();
                tracing::info!("proxy.cut: the writer was replaced");
                return Ok(());
            }
        };
        // No longer watched for what the client says: that is the backend's now.
        let client = client.into_std()?;
        HANDED_OVER.increment();
        if let Some(startup) = plain {
            let borrower = Borrower {
                instance: routed.instance.clone(),
                key: wanted.handover.key,
            };
            let loan = Loan::new(startup, borrower, &self.borrowers)?;
            let given = wanted.give(&[client.as_fd(), loan.slate()]).await;
            return self.watch(client, loan, given).await;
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
        Ok(())
    }

    /// Tells a client why it does not get in. One that asks for encryption reads that in plain only after it was told that there
    /// is none; where there is, an error is all that it understands.
    async fn refuse(&self, mut client: TcpStream, startup: &Startup, reason: Reason) -> Result<(), StartupError> {
        refused(reason);
        if startup.asks_for_encryption() && !self.encrypts.load(Ordering::Relaxed) {
            decline(&mut client).await?;
        }
        let (code, text) = match reason {
            Reason::NoWriter => ("57P03", self.without_server()),
            Reason::NoPlace | Reason::Overrun => ("53300", "the cluster endpoint has no place for another connection"),
        };
        startup::refuse(&mut client, code, text).await
    }

    /// What a client is told that was held in vain.
    fn without_server(&self) -> &'static str {
        match self.spread {
            Some(_) => "no instance of this endpoint is available",
            None => "there is no writer: a failover takes longer than the endpoint holds connections",
        }
    }
}

/// Tells a client that there is no encryption. Gives what it says then: it goes on in plain, or goes.
async fn decline(client: &mut TcpStream) -> Result<Startup, StartupError> {
    client.write_all(DECLINED).await?;
    next_message(client).await
}

async fn next_message(client: &mut TcpStream) -> Result<Startup, StartupError> {
    let startup = tokio::time::timeout(STARTUP_LIMIT, Startup::read(client)).await;
    startup.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}

/// Returns when the client has closed its connection; never if it says something instead.
async fn gone(client: &TcpStream) {
    let mut first = [0];
    if let Ok(1) = client.peek(&mut first).await {
        std::future::pending::<()>().await;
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
