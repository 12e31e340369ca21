//! The endpoint's side of a party: clients that are lent to one backend together, each on a slate of its own.
//!
//! The backend changes between its guests without a word. So the endpoint knows who is at hand only when the party is over.
//!
//! Invariant: no guest is taken back before the backend has ended the party, or has ended itself.

use std::io;
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::time::{Duration, Instant};

use pg_session::Parcel;
use tokio::sync::{mpsc, oneshot};
use wire_format::handover::{Parting, PoolRequest, TimeSlice};

use crate::handover::Borrower;
use crate::loan::Loan;
use crate::metrics::GUESTS;
use crate::pool::{Door, Guest, Seat, Whereabouts};
use crate::sessions::Stay;

/// A backend that ends its party by itself so soon has met a long turn: half of the term that it has otherwise.
const EARLY: Duration = Duration::from_millis(500);

type Arrivals = mpsc::UnboundedReceiver<(Guest, Parcel)>;

/// A client is a guest until this returns. `None`: it is closed.
pub(super) async fn attend(
    door: Door,
    client: TcpStream,
    loan: Loan,
    parcel: Parcel,
) -> Option<(TcpStream, Loan, Whereabouts)> {
    let ((back, parted), _counted) = (oneshot::channel(), GUESTS.hold());
    if let Err(mpsc::error::SendError((guest, parcel))) = door.send((Guest { client, loan, back }, parcel)) {
        send_back(guest, Whereabouts::Kept(parcel));
    }
    parted.await.ok()
}

fn send_back(Guest { client, loan, back }: Guest, whereabouts: Whereabouts) {
    // Its task is gone only if the proxy is ending.
    let _ = back.send((client, loan, whereabouts));
}

/// A party that is about to begin.
pub(super) struct Gathering {
    number: u64,
    door: Door,
    arrivals: Arrivals,
}

impl Gathering {
    /// If one is to begin on this seat's free backend.
    pub(super) fn at(seat: &Seat) -> Option<Gathering> {
        let mut channel = None;
        let number = seat.gather(|| channel.insert(mpsc::unbounded_channel()).0.clone())?;
        channel.map(|(door, arrivals)| Gathering { number, door, arrivals })
    }

    /// Gives the door, through which the first guest comes like all others. The backend is killed once it `is_overdue`.
    pub(super) fn begin(
        self,
        seat: Seat,
        backend: Borrower,
        is_overdue: impl Future<Output = ()> + Send + 'static,
    ) -> Door {
        let party = Party {
            number: self.number,
            seat,
            backend,
            guests: Vec::new(),
            began: Instant::now(),
            is_recalled: false,
        };
        tokio::spawn(party.run(self.arrivals, is_overdue));
        self.door
    }
}

struct Party {
    number: u64,
    seat: Seat,
    /// With the slate of the first guest.
    backend: Borrower,
    /// In the order of their slates; `None` for one that has left.
    guests: Vec<Option<Guest>>,
    began: Instant,
    is_recalled: bool,
}

impl Party {
    async fn run(mut self, mut arrivals: Arrivals, is_overdue: impl Future<Output = ()>) {
        let (ending, mut asked) = mpsc::channel(1);
        let parting = tokio::select! {
            biased;
            parting = self.host(&mut arrivals, &ending, &mut asked) => parting,
            () = is_overdue => {
                if let Err(error) = self.backend.given.kill() {
                    tracing::warn!(%error, "proxy.party: its guests wait for the backend of a replaced writer");
                }
                self.backend.given.ended().await;
                None
            }
        };
        self.shut(&mut arrivals);
        self.part(parting);
    }

    /// Takes guests until the party is to end, and waits for that. `None`: the backend has ended.
    async fn host(
        &mut self,
        arrivals: &mut Arrivals,
        ending: &mpsc::Sender<()>,
        asked: &mut mpsc::Receiver<()>,
    ) -> Option<Parting> {
        let Party {
            seat, backend, guests, ..
        } = self;
        {
            let mut is_claimed = std::pin::pin!(seat.claimed(self.number));
            loop {
                let (guest, parcel) = tokio::select! {
                    biased;
                    parting = backend.given.parted(|left| guests[left] = None) => return parting,
                    _ = asked.recv() => break,
                    Some(arrival) = arrivals.recv() => arrival,
                    () = &mut is_claimed => break,
                };
                if let Err(error) = lend(backend, guests.len(), &guest, &parcel) {
                    tracing::debug!(%error, "proxy.party");
                    send_back(guest, Whereabouts::Kept(parcel));
                    break;
                }
                guest.loan.note_backend(backend.given.pid, Stay::Guest(ending.clone()));
                guests.push(Some(guest));
            }
        }
        // A backend that never got a guest ends with its connection.
        guests.first()?;
        self.shut(arrivals);
        // A backend that has not read its orders may have no room for this one. It is amid a long turn then, which ends the party, too.
        self.is_recalled = self
            .backend
            .given
            .try_say(PoolRequest::Recall(TimeSlice::Usual), &[])
            .is_ok();
        self.backend.given.parted(|left| self.guests[left] = None).await
    }

    /// Sends those back who are invited, and not in yet.
    fn shut(&self, arrivals: &mut Arrivals) {
        self.seat.close(self.number);
        arrivals.close();
        while let Ok((guest, parcel)) = arrivals.try_recv() {
            send_back(guest, Whereabouts::Kept(parcel));
        }
    }

    /// Gives each guest back to its own task; the one that stays also gets the backend and its seat.
    fn part(mut self, parting: Option<Parting>) {
        let (guests_count, mut staying) = (self.guests.len() as u32, None);
        for (place, guest) in (0..).zip(self.guests) {
            let Some(guest) = guest else { continue };
            let slate = self.backend.slate.behind(place as usize);
            if parting.is_some_and(|parting| parting.staying == place) {
                guest
                    .loan
                    .note_backend(self.backend.given.pid, Stay::Alone(slate.clone()));
                staying = Some((guest, slate));
                continue;
            }
            match guest.loan.detach(&slate) {
                Ok(parcel) => send_back(guest, Whereabouts::Kept(parcel)),
                Err(error) => tracing::warn!(%error, "proxy.party: a guest's slate cannot be read, and it is closed"),
            }
        }
        if let Some(((guest, slate), parting)) = staying.zip(parting) {
            if let Err(error) = slate.clear_others() {
                tracing::warn!(%error, "proxy.party: the guests' slates keep their memory");
            }
            self.backend.slate = slate;
            let had_long_turn = !self.is_recalled && self.began.elapsed() < EARLY;
            self.seat
                .note_parting(guests_count.saturating_sub(parting.served_count), had_long_turn);
            send_back(guest, Whereabouts::Lent(self.seat, self.backend, self.is_recalled));
        }
    }
}

/// Puts a guest on the slate of this place in the party, and gives the backend its socket.
fn lend(backend: &Borrower, place: usize, guest: &Guest, parcel: &Parcel) -> io::Result<()> {
    guest.loan.unpack(parcel, &backend.slate.behind(place))?;
    let order = if place == 0 {
        PoolRequest::Gather
    } else {
        PoolRequest::Join
    };
    backend.given.try_say(order, &[guest.client.as_fd()])
}
