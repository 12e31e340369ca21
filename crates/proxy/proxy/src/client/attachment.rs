//! A client is lent to a backend, taken back when that is gone or wanted by others, and lent to the next one.
//!
//! Invariant: at most one backend has a client. The endpoint takes it back only when the backend has said so or has ended, and kills one
//! that could wake up.

use std::borrow::Borrow;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::time::Duration;

use metadata_store::message::Instance;
use pg_session::{Outlook, Parcel};
use rustix::process::Signal;
use tokio::net::TcpStream;
use wire_format::handover::PoolRequest;

use super::Endpoint;
use super::detached::Detached;
use super::party::{self, Gathering};
use super::routing::{Found, Wish};
use crate::backend::First;
use crate::handover::{Borrower, Login, Rejoined, Wanted};
use crate::loan::{Loan, Notes};
use crate::metrics::{CLOSED_TIED, CUT, KEPT, MOVED, refused};
use crate::pool::{Door, Seat, Whereabouts};
use crate::sessions::{Interrupt, Stay};
use crate::slate_file::SlateFile;
use crate::startup::StartupError;

/// A new proxy kills no backend before it has had this long to ask who the writer is.
const REJOIN_GRACE: Duration = Duration::from_secs(1);
/// The backends of a replaced writer have so long to give their clients up by themselves, which costs less than a kill.
const REPLACED_GRACE: Duration = Duration::from_millis(50);

/// A client and the backend that has it.
pub(super) struct Lent {
    client: std::net::TcpStream,
    seat: Seat,
    backend: Borrower,
    is_recalled: bool,
}

impl Lent {
    fn new(client: std::net::TcpStream, seat: Seat, backend: Borrower) -> Lent {
        Lent {
            client,
            seat,
            backend,
            is_recalled: false,
        }
    }

    /// Gives the client to a new backend, with the slate on which it stands.
    pub(super) async fn to_new(
        client: std::net::TcpStream,
        seat: Seat,
        new: Wanted,
        slate: SlateFile,
        login: Option<Login>,
    ) -> Lent {
        seat.note(&new.handover);
        let given = new.give(&[client.as_fd(), slate.as_fd()]).await;
        Lent::new(client, seat, Borrower { given, slate, login })
    }

    /// Gives the client to a backend that has none, and on whose slate it stands.
    pub(super) async fn to_free(client: std::net::TcpStream, seat: Seat, free: Borrower) -> Lent {
        let recall = seat.recall();
        free.given
            .say(PoolRequest::Next(recall).encode(), &[client.as_fd()])
            .await;
        Lent {
            is_recalled: recall.is_some(),
            ..Lent::new(client, seat, free)
        }
    }

    /// As [`Lent::back`], and passes the session's interrupts on to the backend meanwhile.
    async fn supervise(&mut self, loan: &Loan) -> Option<u64> {
        loop {
            let interrupt = tokio::select! {
                biased;
                back = self.back() => return back,
                interrupt = loan.interrupted() => interrupt,
            };
            match interrupt {
                Interrupt::Cancel(_receipt) => self.backend.given.signal(Signal::INT),
                Interrupt::Terminate => {
                    self.backend.given.signal(Signal::TERM);
                    // It may give the client back first, but it must get no other one.
                    self.backend.given.ended().await;
                    return None;
                }
            }
        }
    }

    /// Returns when the backend has given the client back, with its kin, or has ended. Cancel-safe.
    async fn back(&mut self) -> Option<u64> {
        while !self.is_recalled {
            tokio::select! {
                biased;
                back = self.backend.given.returned() => return back,
                turn = self.seat.wanted() => self.backend.given.say(PoolRequest::Recall(turn).encode(), &[]).await,
            }
            self.is_recalled = true;
        }
        self.backend.given.returned().await
    }
}

/// Where a client goes that was kept.
enum Next {
    Lent(Lent),
    Guest(Door, std::net::TcpStream, Parcel),
}

impl Next {
    fn guest(door: Door, kept: &mut Detached) -> io::Result<Next> {
        Ok(Next::Guest(door, kept.take_client()?, std::mem::take(&mut kept.parcel)))
    }
}

impl Endpoint {
    /// Enters a client of this endpoint in the table of sessions.
    pub(super) fn register(&self, notes: Notes, client: &std::net::TcpStream) -> Loan {
        Loan::new(
            notes,
            client.peer_addr().ok(),
            self.spread.is_none(),
            &self.handovers.loans,
        )
    }

    /// Goes on with a client that an earlier proxy has lent.
    pub(crate) async fn rejoin(&self, rejoined: Rejoined) -> Result<(), StartupError> {
        let Rejoined { client, mut backend } = rejoined;
        let pools = self
            .pools
            .as_ref()
            .ok_or_else(|| io::Error::other("no client is lent any more"))?;
        let loan = self.register(Notes::on(&backend.slate)?, &client);
        let seat = pools.of(&loan.notes.instance).seat(loan.class.clone());
        loan.note_backend(backend.given.pid, Stay::Alone(backend.slate.clone()));
        // Either way the next step finds out whether it has ended.
        let _ = tokio::time::timeout(REJOIN_GRACE, backend.given.ended()).await;
        self.watch(Lent::new(client, seat, backend), loan).await
    }

    /// Serves a client that was given to this backend to its end, over as many backends as it takes.
    pub(super) async fn watch(&self, lent: Lent, mut loan: Loan) -> Result<(), StartupError> {
        let mut back = self.take_back(lent, &mut loan).await?;
        while let Some((client, parcel)) = back {
            let Some(next) = self.keep(TcpStream::from_std(client)?, parcel, &mut loan).await? else {
                break;
            };
            MOVED.increment();
            let lent = match next {
                Next::Lent(lent) => lent,
                Next::Guest(door, client, parcel) => {
                    let Some((client, same, whereabouts)) = party::attend(door, client, loan, parcel).await else {
                        break;
                    };
                    loan = same;
                    match whereabouts {
                        Whereabouts::Lent(seat, backend, is_recalled) => Lent {
                            is_recalled,
                            ..Lent::new(client, seat, backend)
                        },
                        Whereabouts::Kept(parcel) => {
                            back = Some((client, parcel));
                            continue;
                        }
                    }
                }
            };
            back = self.take_back(lent, &mut loan).await?;
        }
        Ok(())
    }

    /// Returns when this instance was replaced, and none of its backends should have a client any more.
    fn overdue<I: Borrow<Instance>>(&self, instance: I) -> impl Future<Output = ()> + use<I> {
        let replaced = self.replaced(instance);
        async move {
            replaced.await;
            tokio::time::sleep(REPLACED_GRACE).await;
        }
    }

    /// Waits until the backend has given the client back, or has ended. `None`: the client is cut.
    async fn take_back(&self, mut lent: Lent, loan: &mut Loan) -> io::Result<Option<(std::net::TcpStream, Parcel)>> {
        loan.note_backend(lent.backend.given.pid, Stay::Alone(lent.backend.slate.clone()));
        loan.class.kin = tokio::select! {
            biased;
            back = lent.supervise(loan) => back,
            () = self.overdue(&loan.notes.instance) => {
                if !lent.backend.slate.heads()?.outlook().can_move() {
                    CUT.increment();
                    tracing::info!("proxy.cut: the writer was replaced");
                    // The backend has it, too: closing our end would cut nothing.
                    return lent.client.shutdown(Shutdown::Both).map(|()| None);
                }
                lent.backend.given.kill()?;
                lent.backend.given.ended().await;
                None
            }
        };
        let parcel = loan.detach(&lent.backend.slate)?;
        if let Some(kin) = loan.class.kin {
            lent.seat.free(kin, lent.backend);
        }
        Ok(Some((lent.client, parcel)))
    }

    /// Keeps a client without a backend until it needs one, and lends it to that. `None`: the client is closed.
    async fn keep(&self, client: TcpStream, parcel: Parcel, loan: &mut Loan) -> Result<Option<Next>, StartupError> {
        let (mut kept, _counted) = (Detached::new(client, parcel), KEPT.hold());
        let found = loop {
            let receipt = tokio::select! {
                biased;
                interrupt = loan.interrupted() => match interrupt {
                    Interrupt::Cancel(receipt) => receipt,
                    Interrupt::Terminate => return Ok(None),
                },
                found = self.find_when_needed(&mut kept, loan) => break found?,
            };
            Box::pin(kept.cancel(receipt, loan)).await?;
        };
        match found {
            Some(found) => Box::pin(self.lend(kept, *found, loan)).await,
            None => Ok(None),
        }
    }

    /// `None`: the session has ended instead. Cancel-safe.
    async fn find_when_needed(&self, kept: &mut Detached, loan: &Loan) -> Result<Option<Box<Found>>, StartupError> {
        match kept.parcel.heads().outlook() {
            Outlook::Over => return Ok(None),
            Outlook::Tied { tie, .. } => {
                CLOSED_TIED.add(tie as usize, 1);
                tracing::info!(reason = tie.name(), "proxy.close: its session cannot move");
                let text = format!(
                    "borealis: the server has ended, and this session cannot move: it {}",
                    tie.reason()
                );
                kept.close("57P01", &text);
                return Ok(None);
            }
            Outlook::Idle if !kept.speaks().await? => return Ok(None),
            Outlook::Idle | Outlook::Waiting { .. } => {}
        }
        let wish = Wish {
            startup: &loan.notes.startup,
            class: Some(&loan.class),
            may_be_superuser: loan.notes.is_superuser,
            instance: Some(loan.notes.instance.clone()),
            declined: None,
        };
        // Most clients are idle, and need no room for either.
        Ok(Some(Box::new(Box::pin(self.find(kept.client(), wish)).await?)))
    }

    async fn lend(&self, mut kept: Detached, found: Found, loan: &mut Loan) -> Result<Option<Next>, StartupError> {
        let (instance, seat, backend) = match found {
            Found::Free(instance, seat, free) => match Gathering::at(&seat) {
                None => (instance, seat, Ok(free)),
                Some(gathering) => {
                    loan.note_instance(instance.clone());
                    let door = gathering.begin(seat, free, self.overdue(instance));
                    return Ok(Some(Next::guest(door, &mut kept)?));
                }
            },
            Found::New(routed) => match routed.first {
                First::Wanted(wanted) => (routed.instance, routed.seat.expect("it has asked for one"), Err(wanted)),
                First::Answered(error) => {
                    kept.close_with(&error);
                    return Ok(None);
                }
            },
            Found::Invited(instance, door) => {
                loan.note_instance(instance);
                return Ok(Some(Next::guest(door, &mut kept)?));
            }
            Found::Offered(..) => unreachable!("no backend began with the message of a returning client"),
            Found::Nothing(refusal) => {
                refused(refusal.reason);
                kept.close(refusal.reason.code(), &refusal.text);
                return Ok(None);
            }
        };
        loan.note_instance(instance);
        let slate = backend
            .as_ref()
            .map_or_else(|_| SlateFile::new(), |free| Ok(free.slate.clone()))?;
        loan.unpack(&kept.parcel, &slate)?;
        Ok(Some(Next::Lent(match backend {
            Ok(free) => Lent::to_free(kept.take_client()?, seat, free).await,
            Err(new) => Lent::to_new(kept.take_client()?, seat, new, slate, None).await,
        })))
    }
}
