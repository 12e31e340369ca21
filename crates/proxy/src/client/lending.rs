//! A client is lent to a backend, taken back when that is gone or wanted by others, and lent to the next one.
//!
//! Invariant: at most one backend has a client. The endpoint takes it back only when the backend has said so or has ended, and kills one
//! that could wake up.

use std::borrow::Borrow;
use std::io;
use std::net::Shutdown;
use std::os::fd::AsFd;
use std::time::Duration;

use control_plane::message::Instance;
use rustix::net::SendFlags;
use slate::{GOODBYE_BYTES_MAX, Outlook, Parcel};
use tokio::net::TcpStream;
use wire_format::handover::Order;

use super::Endpoint;
use super::party::{self, Gathering};
use super::routing::{Found, Wish};
use crate::backend::First;
use crate::handover::{Borrower, Login, Rejoined, Wanted};
use crate::loan::{Loan, Notes, Stay};
use crate::metrics::{CLOSED_TIED, CUT, KEPT, MOVED, refused};
use crate::pool::{Door, Seat, Whereabouts};
use crate::slate_file::SlateFile;
use crate::startup::{StartupError, fatal};

/// A new proxy kills no backend before it has had this long to ask who the writer is.
const REJOIN_GRACE: Duration = Duration::from_secs(1);
/// The backends of a replaced writer have so long to give their clients up by themselves, which costs less than a kill.
const REPLACED_GRACE: Duration = Duration::from_millis(50);

/// A client without a backend. If that is dropped, the proxy is ending, and tells the client so.
struct Kept {
    client: Option<TcpStream>,
    parcel: Parcel,
    /// Whether the client stands between two messages.
    may_be_told: bool,
}

impl Kept {
    fn client(&self) -> &TcpStream {
        self.client.as_ref().expect("only what consumes it takes the client")
    }

    /// Closes the client with these whole messages. One that does not read gets none.
    fn close_with(&mut self, messages: &[u8]) {
        let tell = |client| rustix::net::send(client, &self.parcel.heads().last_words(messages), SendFlags::NOSIGNAL);
        if let Some(client) = self.client.take().filter(|_| self.may_be_told)
            && let Err(error) = tell(client)
        {
            tracing::debug!(%error, "proxy.disconnect");
        }
    }

    /// Waits until an idle client says something; `false` if that is its goodbye.
    async fn speaks(&self) -> io::Result<bool> {
        let mut first = [0; GOODBYE_BYTES_MAX];
        let count = self.client().peek(&mut first).await?;
        Ok(!self.parcel.heads().is_goodbye(&mut first[..count]))
    }

    fn lend(&mut self) -> io::Result<std::net::TcpStream> {
        self.client.take().expect("it was not closed").into_std()
    }

    fn into_guest(mut self, door: Door) -> io::Result<Next> {
        Ok(Next::Guest(door, self.lend()?, std::mem::take(&mut self.parcel)))
    }

    fn close(&mut self, code: &str, text: &str) {
        self.close_with(&fatal(code, text));
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.close("57P01", "terminating connection due to administrator command");
    }
}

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
        free.given.say(Order::Next(recall).encode(), &[client.as_fd()]).await;
        Lent {
            is_recalled: recall.is_some(),
            ..Lent::new(client, seat, free)
        }
    }

    /// Returns when the backend has given the client back, with its kin, or has ended.
    async fn back(&mut self) -> Option<u64> {
        while !self.is_recalled {
            tokio::select! {
                biased;
                back = self.backend.given.returned() => return back,
                turn = self.seat.wanted() => self.backend.given.say(Order::Recall(turn).encode(), &[]).await,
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

impl Endpoint {
    /// Goes on with a client that an earlier proxy has lent.
    pub(crate) async fn rejoin(&self, rejoined: Rejoined) -> Result<(), StartupError> {
        let Rejoined { client, mut backend } = rejoined;
        let pools = self
            .pools
            .as_ref()
            .ok_or_else(|| io::Error::other("no client is lent any more"))?;
        let loan = Loan::new(
            Notes::on(&backend.slate)?,
            client.peer_addr().ok(),
            &self.handovers.loans,
        );
        let seat = pools.of(&loan.notes.instance).seat(loan.class.clone());
        loan.note_backend(backend.given.pid, Some(Stay::Alone(backend.slate.clone())));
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
        loan.note_backend(lent.backend.given.pid, Some(Stay::Alone(lent.backend.slate.clone())));
        loan.class.kin = tokio::select! {
            biased;
            back = lent.back() => back,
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
        loan.note_backend(None, None);
        let parcel = lent.backend.slate.pack()?;
        if let Some(kin) = loan.class.kin {
            lent.seat.free(kin, lent.backend);
        }
        Ok(Some((lent.client, parcel)))
    }

    /// Keeps a client without a backend until it needs one, and lends it to that. `None`: the client is closed.
    async fn keep(&self, client: TcpStream, parcel: Parcel, loan: &mut Loan) -> Result<Option<Next>, StartupError> {
        let (outlook, _counted) = (parcel.heads().outlook(), KEPT.hold());
        let mut kept = Kept {
            client: Some(client),
            parcel,
            may_be_told: outlook.may_be_told(),
        };
        match outlook {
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
            Outlook::Idle if !kept.speaks().await? => {
                kept.may_be_told = false;
                return Ok(None);
            }
            Outlook::Idle | Outlook::Waiting { .. } => {}
        }
        // Most clients are idle, and need no room for this.
        Box::pin(self.lend(kept, loan)).await
    }

    async fn lend(&self, mut kept: Kept, loan: &mut Loan) -> Result<Option<Next>, StartupError> {
        let wish = Wish {
            startup: &loan.notes.startup,
            class: Some(&loan.class),
            may_be_superuser: loan.notes.is_superuser,
            instance: Some(loan.notes.instance.clone()),
            declined: None,
        };
        let (instance, seat, backend) = match self.find(kept.client(), wish).await? {
            Found::Free(instance, seat, free) => match Gathering::at(&seat) {
                None => (instance, seat, Ok(free)),
                Some(gathering) => {
                    loan.note_instance(instance.clone());
                    let door = gathering.begin(seat, free, self.overdue(instance));
                    return Ok(Some(kept.into_guest(door)?));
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
                return Ok(Some(kept.into_guest(door)?));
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
            Ok(free) => Lent::to_free(kept.lend()?, seat, free).await,
            Err(new) => Lent::to_new(kept.lend()?, seat, new, slate, None).await,
        })))
    }
}
