//! A backend catches up with a client that had another one.
//!
//! The client hears nothing of its greeting, or of the client before. The backend restores the session where any error ends the
//! process: a session is whole, or its client is closed. A transaction block that the client is in is begun anew, and doomed: only
//! its end gets no error, unless that is a commit. A client whose transaction a backtrack has undone is closed instead, since it
//! would repeat that on data that has gone back. So is every client that comes from before the failover of a global database.

use std::ffi::CStr;
use std::time::Duration;

use pg_session::lineage::VolumeChange;
use pg_session::{Block, Change, Commit, Completion, Conversation, Resumption, Session, Topic, Verdict, message};

use super::attachment::{self, Parameters};
use super::sequences::Known;
use super::settings::APPLICATION;
use super::{
    credentials, effects, last_async_commit, libraries, major_upgrade, password, placeholders, prepared, read_only,
    readmission, session, settings,
};
use crate::binding::pg_sys;
use crate::server::{errors, log_position, own_transaction};

/// How long a reader may take to come as far as the session was.
const REPLAY_LIMIT: Duration = Duration::from_secs(30);

/// Takes the place of the client for a message of the prologue.
#[inline(never)]
pub(super) fn overhear(kind: u8, body: &[u8]) {
    match kind {
        message::PARAMETER => drop(attachment::with(|attachment| {
            let parameters = &mut attachment.prologue.as_mut()?.parameters;
            parameters.insert(message::first_text(body).to_vec(), body.to_vec())
        })),
        // The last one of the greeting (`PostgresMain`, postgres.c).
        message::KEY => {
            restore(&Session::default());
            readmission::end();
        }
        _ => {}
    }
}

/// The client gets the error that ends the prologue, behind what was released to it.
#[inline(never)]
pub(super) fn give_up() {
    attachment::with(|attachment| {
        if attachment
            .prologue
            .take()
            .is_some_and(|prologue| prologue.resumption.is_none())
        {
            attachment.shared_state.resume(Verdict::Unknown);
        }
    });
}

/// Makes the client's session out of the `previous` one. What both have stays as it is, with its plans. Gives whether they
/// differ in libraries, settings or statements.
pub(super) fn restore(previous: &Session<'_>) -> bool {
    let (conversation, has_moved) = enter_volume();
    // This volume's epochs say nothing about a commit on another one.
    let verdict = conversation
        .commit()
        .filter(|_| !has_moved)
        .map_or(Verdict::Unknown, verdict_on);
    let journal = attachment::with(|attachment| {
        attachment.prologue.as_mut()?.resumption = Some(attachment.shared_state.resume(verdict));
        Some(attachment.shared_state.journal().to_vec())
    });
    let journal = journal.flatten().expect("there is a prologue");
    if has_moved {
        session::note_lineage();
    }
    let kept = Session::read(&journal).expect("a session has written it");
    let converted = major_upgrade::other_version(&kept).map(|from| major_upgrade::convert(&kept, from));
    let kept = converted.as_deref().map_or(kept, |journal| {
        Session::read(journal).expect("the conversion has written it")
    });
    require_same_data(&conversation, &kept);
    if conversation.has_begun() {
        password::verify(&kept, conversation.identity.role);
    }
    if let Some(saved) = credentials::of(&kept).filter(|saved| Some(*saved) != credentials::of(previous)) {
        credentials::restore(saved);
    }
    let is_same = |topic, name: &[u8]| kept.get(topic, name) == previous.get(topic, name);
    // Analysis reads constants by the settings of the moment.
    let stays = |topic, name: &[u8]| is_same(topic, name) && is_same(Topic::Settings, &[]);
    let others = previous
        .all(Topic::Statement)
        .filter(|(name, _)| !stays(Topic::Statement, name));
    others.for_each(|(name, _)| prepared::discard(name));
    let mut lacking = kept
        .all(Topic::Statement)
        .filter(|(name, _)| !stays(Topic::Statement, name))
        .peekable();
    let [made, libraries] = [Topic::Settings, Topic::Libraries].map(|topic| kept.get(topic, &[]).unwrap_or_default());
    let has_libraries = is_same(Topic::Libraries, &[]);
    let has_settings = stays(Topic::Identity, APPLICATION.to_bytes());
    let differs = !has_libraries || !has_settings || lacking.peek().is_some();
    if differs {
        own_transaction::run(|| {
            if !has_libraries {
                libraries::load(libraries);
            }
            if !has_settings {
                let application = kept
                    .get(Topic::Identity, APPLICATION.to_bytes())
                    .map(CStr::from_bytes_with_nul);
                settings::reset(
                    application.and_then(Result::ok).expect("the greeting has noted it"),
                    made,
                );
                settings::restore(made);
                placeholders::have_changed();
            }
            lacking.for_each(|(name, statement)| prepared::restore(name, statement));
        });
    }
    attachment::with(|attachment| {
        attachment.has_lasting_effect = effects::are_in(&kept);
        attachment.is_read_only = read_only::is_set_in(&kept);
        attachment.settings = made.to_vec();
        attachment.libraries_bytes = if has_libraries { libraries.len() } else { 0 };
        if let Some(known) = kept.get(Topic::Sequences, &[]) {
            attachment.sequences = Known::decode(known);
            // After this backend's death it would be out of date.
            attachment.shared_state.note(Change::Clear(Topic::Sequences));
        }
        let prologue = attachment.prologue.as_mut().expect("it has not ended");
        prologue.parameters.extend(
            previous
                .all(Topic::Parameter)
                .filter(|(name, body)| kept.get(Topic::Parameter, name) != Some(body))
                .map(|(name, body)| (name.to_vec(), body.to_vec())),
        );
        // The last client may have left one. This client's own is restored when a message refers to it.
        prologue.input.extend(message::CLOSE_UNNAMED);
    });
    // SAFETY: as before each `ReadyForQuery`.
    unsafe { pg_sys::ReportChangedGUCOptions() };
    differs
}

/// Closes the session unless this server has its commits, its role, its database and all that it has seen.
fn require_same_data(conversation: &Conversation, kept: &Session<'_>) {
    last_async_commit::verify(kept);
    if conversation.identity != session::identity() {
        errors::die(
            "the session's role or database was replaced".to_owned(),
            "Connect again.",
        );
    }
    if log_position::replayed().is_some()
        && !log_position::wait_for(units::Lsn::from_raw(conversation.seen), REPLAY_LIMIT)
    {
        errors::die(
            "no reader has replayed the WAL that this session has already seen".to_owned(),
            "Connect again.",
        );
    }
}

/// How far the client is on this server's volume, and whether it comes from another one.
fn enter_volume() -> (Conversation, bool) {
    let volume = attachment::volume();
    let left = attachment::with(|attachment| *attachment.shared_state.conversation()).expect("there is a prologue");
    let has_moved = left.has_begun() && left.volume != volume;
    if has_moved {
        major_upgrade::admit(&left);
        close_if_data_is_lost(&left);
        last_async_commit::require_none();
    }
    let entered = attachment::with(|attachment| {
        attachment.shared_state.note_volume(volume);
        *attachment.shared_state.conversation()
    });
    (entered.expect("there is a prologue"), has_moved)
}

fn close_if_data_is_lost(left: &Conversation) {
    let lineage = attachment::lineage();
    let change = attachment::with(|attachment| {
        let kept = attachment.shared_state.session();
        VolumeChange::between(kept.get(Topic::Identity, session::LINEAGE), lineage.as_deref())
    });
    let reason = match change.expect("there is a prologue") {
        VolumeChange::Diverged => {
            "the global database has failed over, or this region has left it, so recent commits may be lost"
        }
        VolumeChange::Backtrack if left.has_unfinished_work() && !attachment::is_upgraded_from(left.volume) => {
            "the cluster was backtracked, and the transaction belongs to an abandoned timeline"
        }
        VolumeChange::Backtrack | VolumeChange::Lossless => return,
    };
    errors::end_session(reason.to_owned(), "Reconnect, and check the data before retrying.");
}

/// Only the writer epoch that follows the commit's knows where that one's transaction ids ended.
fn verdict_on(commit: Commit) -> Verdict {
    // After a pause, the log before this server is of its own epoch, and the commit may be this server's.
    match attachment::writer_epoch().filter(|writer_epoch| writer_epoch.epoch != commit.epoch) {
        Some(writer_epoch) if writer_epoch.previous_epoch == commit.epoch && log_position::replayed().is_none() => {
            // SAFETY: a recent id below the next one has its status.
            let has_committed = || unsafe { pg_sys::TransactionIdDidCommit((commit.transaction as u32).into()) };
            match commit.transaction < writer_epoch.first_transaction && has_committed() {
                // The commit may have been waiting for a secondary region, which may still lack it.
                true if attachment::has_rpo() => Verdict::Unknown,
                true => Verdict::Committed,
                false => Verdict::Lost,
            }
        }
        _ => Verdict::Unknown,
    }
}

/// Enters the client's transaction block. Gives what the client waits for, and the parameters as they are now.
pub(super) fn end_prologue() -> Option<(Resumption, Parameters)> {
    let resumption = attachment::with(|attachment| attachment.prologue.as_ref()?.resumption)??;
    // SAFETY: the backend waits for a command, outside of a transaction: this is what `BEGIN`, and an error after it, would do.
    unsafe {
        let context = pg_sys::CurrentMemoryContext;
        if resumption.block != Block::None {
            pg_sys::StartTransactionCommand();
            pg_sys::BeginTransactionBlock();
            pg_sys::CommitTransactionCommand();
        }
        if resumption.block == Block::Failed {
            pg_sys::AbortCurrentTransaction();
        }
        pg_sys::CurrentMemoryContext = context;
    }
    attachment::with(|attachment| {
        attachment.is_doomed = resumption.block != Block::None;
        Some((resumption, attachment.prologue.take()?.parameters))
    })?
}

/// Has PostgreSQL put the `CommandComplete` that the last backend did not come to.
pub(super) fn complete(completion: Completion) {
    let completion = pg_sys::QueryCompletion {
        commandTag: completion.tag,
        nprocessed: completion.rows,
    };
    // SAFETY: the tag is one of the same server's.
    unsafe { pg_sys::EndCommand(&raw const completion, pg_sys::CommandDest::DestRemote, false) };
}
