//! Finding a backend for a client: first an instance that takes clients, then a seat there.

use std::io;
use std::time::Duration;

use metadata_store::message::Instance;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use super::Endpoint;
use crate::backend::{Backend, First};
use crate::handover::{Borrower, Introduced};
use crate::loan::Notes;
use crate::logins::PendingLogin;
use crate::metrics::{HELD, Reason, WAITING, refused};
use crate::pool::{Door, Granted, Seat, Ticket};
use crate::seats::{Class, Grant};
use crate::startup::{Startup, StartupError, fatal};

/// The first pause before a held client's connection is tried again; grows by a 32nd up to [`RETRY_PAUSE_MAX`].
pub(super) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(2);
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_millis(100);
/// A held client tries by itself after so long in line: the first one may be one that no server answers.
const LINE_LIMIT: Duration = Duration::from_secs(1);
/// The others stay in line for so long after the first has found a server: its backend writes the files from which theirs start.
const HEAD_START: Duration = Duration::from_millis(15);

/// What a client needs.
pub(super) struct Wish<'a> {
    /// What a new backend is sent.
    pub(super) startup: &'a Startup,
    /// Whose seat it takes; `None` for a message that begins no session.
    pub(super) class: Option<&'a Class>,
    pub(super) may_be_superuser: bool,
    /// Where it was, and stays if it can.
    pub(super) instance: Option<Instance>,
    /// A connection to that instance, on which it was told that there is no encryption.
    pub(super) declined: Option<Backend>,
}

/// A client whose message a new backend has taken.
pub(super) struct Routed {
    pub(super) instance: Instance,
    pub(super) backend: Backend,
    /// What the backend did with the message.
    pub(super) first: First,
    pub(super) seat: Option<Seat>,
}

/// What a client gets.
pub(super) enum Found {
    New(Routed),
    /// A backend that has given another client back.
    Free(Instance, Seat, Borrower),
    /// Such a one, which will let this new client in.
    Offered(Notes, Seat, Borrower),
    /// A backend that has a party.
    Invited(Instance, Door),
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

    pub(super) fn without_place() -> Refusal {
        Refusal {
            reason: Reason::NoPlace,
            text: "the cluster endpoint has no place for another connection".to_owned(),
        }
    }
}

enum Step {
    Found(Found),
    Queued(Instance, Ticket),
}

impl Endpoint {
    /// Waits until a remote client's address may start another login. `false`: the wait took too long, or the client gave up.
    pub(super) async fn start_login(&self, login: &PendingLogin, client: &TcpStream) -> bool {
        tokio::select! {
            biased;
            started = timeout(self.wait, login.start()) => started.is_ok(),
            () = gone(client) => false,
        }
    }

    /// Waits until there is a backend for the client, within the limits.
    pub(super) async fn find(&self, client: &TcpStream, wish: Wish<'_>) -> Result<Found, StartupError> {
        let is_cancel = wish.startup.is_cancel();
        tokio::select! {
            biased;
            found = self.find_in_time(wish) => Ok(found),
            // Nobody is left to be connected. Who cancels a query may well leave at once.
            () = gone(client), if !is_cancel => Err(StartupError::Gone),
        }
    }

    async fn find_in_time(&self, mut wish: Wish<'_>) -> Found {
        let (mut granted, deadline) = (None, Instant::now() + self.wait);
        loop {
            let (instance, mut ticket) = match timeout(self.hold, self.route(&mut wish, granted.take())).await {
                Ok(Step::Found(found)) => return found,
                Ok(Step::Queued(instance, ticket)) => (instance, ticket),
                Err(_) => return Found::Nothing(self.without_server()),
            };
            let _counted = WAITING.hold();
            tokio::select! {
                biased;
                seat = ticket.granted() => granted = Some(seat),
                () = self.unfit(&instance) => {}
                () = tokio::time::sleep_until(deadline) => return Found::Nothing(self.without_backend(&ticket)),
            }
            wish.instance = Some(instance);
        }
    }

    /// Waits for a seat for a client with TLS, whose handshake has bound it to this instance. `None`: it has none, and is not lent.
    pub(super) async fn seat(&self, instance: &Instance, client: Introduced) -> io::Result<Option<(Startup, Seat)>> {
        let Some(pools) = &self.pools else { return Ok(None) };
        let mut ticket = pools.of(instance).wait(&client.startup.class(), true, None);
        let counted = WAITING.hold();
        let Ok(granted) = client
            .startup
            .wait_for_server(timeout(self.wait, ticket.granted()))
            .await
        else {
            let refusal = self.without_backend(&ticket);
            refused(refusal.reason);
            client.refuse(&fatal(refusal.reason.code(), &refusal.text)).await?;
            return Ok(None);
        };
        drop(counted);
        let Granted::Seat(seat, grant) = granted else {
            unreachable!("no party is without a kin");
        };
        if let Grant::InPlaceOf(free) = grant {
            free.given.retire().await;
        }
        Ok(Some((client.admit(), seat)))
    }

    /// Tries one instance after the other, as often as it takes. `granted` is a seat on that of the wish.
    async fn route(&self, wish: &mut Wish<'_>, mut granted: Option<Granted>) -> Step {
        let (mut writer, _counted) = (self.writer.clone(), HELD.hold());
        let (mut pause, mut first_in_line, mut has_waited) = (RETRY_PAUSE_MIN, None, false);
        loop {
            let (named, last) = (writer.borrow_and_update().clone(), wish.instance.take());
            let is_promoted =
                self.spread.is_none() && named.as_ref().is_some_and(|named| self.postmasters.is_reader(named));
            let known = match &self.spread {
                Some(spread) => last
                    .clone()
                    .filter(|last| spread.available().contains(last))
                    .or_else(|| spread.next()),
                None => named.filter(|_| !is_promoted),
            };
            let (granted, declined) = (
                granted.take().filter(|_| known == last),
                wish.declined.take().filter(|_| known == last),
            );
            if let Some(known) = known {
                tokio::select! {
                    biased;
                    tried = self.try_at(&known, wish, granted, declined) => match tried {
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
            // A new writer that got them all at once would let none in before it is done with all.
            if first_in_line.is_none() {
                first_in_line = timeout(LINE_LIMIT, self.line.clone().lock_owned()).await.ok();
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

    async fn try_at(
        &self,
        instance: &Instance,
        wish: &Wish<'_>,
        mut granted: Option<Granted>,
        mut declined: Option<Backend>,
    ) -> Result<Step, StartupError> {
        if let Some((pools, class)) = self.pools.as_ref().zip(wish.class).filter(|_| granted.is_none()) {
            let startup = wish.startup.can_reuse_backend().then(|| wish.startup.message().clone());
            let mut ticket = pools.of(instance).wait(class, wish.may_be_superuser, startup);
            granted = ticket.at_once();
            if granted.is_none() {
                return Ok(Step::Queued(instance.clone(), ticket));
            }
        }
        let seat = match granted {
            Some(Granted::Invitation(door)) => return Ok(Step::Found(Found::Invited(instance.clone(), door))),
            Some(Granted::Seat(seat, Grant::Free(free))) => {
                return Ok(Step::Found(Found::Free(instance.clone(), seat, free)));
            }
            Some(Granted::Seat(seat, Grant::InPlaceOf(mut free))) => {
                let offer = free.offer(wish.startup).await;
                if let Some((key, is_superuser)) = offer.filter(|(key, _)| !self.handovers.loans.has(*key)) {
                    let notes = Notes::new(wish.startup, key, is_superuser, instance.clone());
                    return Ok(Step::Found(Found::Offered(notes, seat, free)));
                }
                // PostgreSQL forks meanwhile. The new process takes the old one's place only when it has the client's message.
                let ((), connected) =
                    tokio::join!(free.given.retire(), self.connected(wish.startup, instance, declined));
                declined = Some(connected?);
                Some(seat)
            }
            Some(Granted::Seat(seat, Grant::Room)) => Some(seat),
            None => None,
        };
        let (backend, first) = self.ask(wish.startup, instance, declined).await?;
        Ok(Step::Found(Found::New(Routed {
            instance: instance.clone(),
            backend,
            first,
            seat,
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
        match already {
            Some(backend) => Ok(backend),
            None => Backend::connect(&self.postmasters, instance, &self.handovers, startup.origin.clone()).await,
        }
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

    pub(super) fn without_server(&self) -> Refusal {
        let text = match self.spread {
            Some(_) => "no instance of this endpoint is available",
            None => "there is no writer: a failover takes longer than the endpoint holds connections",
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
