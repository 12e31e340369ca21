//! Closes a session whose asynchronous commits may have been lost with its previous server.
//!
//! Invariant: from the answer to such a commit until it is known to be durable, the session's journal has its position or a later one.

use async_commit::survival;
use pg_session::{Change, Session, Topic};
use units::{Epoch, Lsn, Position};

use super::attachment::{self, Attachment};
use crate::server::{errors, log_position};

const NAME: &[u8] = b"async_commit";

/// The client is about to be told of a commit that ends here and may not be durable.
pub fn note_async_commit(end: Lsn) {
    let epoch = attachment::writer_epoch().map_or(Epoch::ZERO, |own| Epoch::from_raw(own.epoch));
    let position = survival::encode(Position::new(epoch, end));
    attachment::in_request(|attachment| {
        attachment.last_async_commit = Some(end);
        attachment
            .shared_state
            .note(Change::Set(Topic::Identity, NAME, &position));
    });
}

#[inline]
pub(super) fn forget_if_durable(attachment: &mut Attachment, durable: Lsn) {
    if attachment.last_async_commit.take_if(|end| *end <= durable).is_some() {
        attachment.shared_state.note(Change::Remove(Topic::Identity, NAME));
    }
}

/// Ends a returning session unless this server is known to have its commits.
pub(super) fn verify(session: &Session<'_>) {
    match position_in(session) {
        None => {}
        Some(commit) if has_survived(commit) => {
            attachment::with(|attachment| attachment.last_async_commit = Some(commit.lsn));
        }
        Some(_) => close(),
    }
}

/// Ends a session that brings such a commit from another volume, about which this one's epochs prove nothing.
pub(super) fn require_none() {
    if attachment::with(|attachment| position_in(&attachment.shared_state.session()).is_some()) == Some(true) {
        close();
    }
}

fn position_in(session: &Session<'_>) -> Option<Position> {
    session.get(Topic::Identity, NAME).and_then(survival::decode)
}

/// Only a writer knows where the earlier epochs have ended. An epoch has a second server only after a pause, which loses nothing.
fn has_survived(commit: Position) -> bool {
    let epoch_ends = || {
        std::fs::read(survival::FILE)
            .unwrap_or_else(|error| errors::die(format!("could not read {}: {error}", survival::FILE), ""))
    };
    log_position::replayed().is_none()
        && attachment::writer_epoch()
            .is_some_and(|own| own.epoch == commit.epoch.raw() || survival::is_proven(&epoch_ends(), commit))
}

fn close() -> ! {
    let reason = "the session's server has changed, and its last asynchronous commits may be lost";
    errors::end_session(reason.to_owned(), "Reconnect, and check the data before retrying.")
}
