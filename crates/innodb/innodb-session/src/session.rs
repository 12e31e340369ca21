//! Stands between a server and its client's socket, from the end of the login on.
//!
//! The server gets one request at a time. The end of each answer is held until the server reads again, because only then has the
//! request made its last change to the session.

mod requests;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};

use session_codec::record::{Number, Secrets};

use crate::config::CHUNK_BYTES;
use crate::head::{Cursor, Head, Outcome, Phase, PinReason, Transaction, invalid};
use crate::layout::SECRETS;
use crate::login::{Account, Handshake, Login, MULTIPLE_STATEMENTS, TLS};
use crate::packet::{self, HEADER_BYTES, PAYLOAD_BYTES_MAX, command};
use crate::profile::{Profile, Statement, Topic};
use crate::response::Response;
use crate::restoration::{Failure, Restoration};
use crate::server::Server;
use crate::sql::Class;
use crate::wire::{Channel, Wire};

/// A connection whose server is about to accept the login.
pub struct Beginning<C> {
    /// What the client has sent.
    pub handshake: Handshake,
    /// The ID in the server's greeting.
    pub connection_id: u32,
    /// The bytes that the socket has received, and sent.
    pub positions: [u64; 2],
    /// The secrets and the next record numbers in the same order, if the client has TLS that can move.
    pub tls: Option<(Secrets<C>, [Number; 2])>,
}

enum Mode {
    Restoring(Restoration),
    Idle,
    Running,
    /// The client reads the binlog, and both sides send at any time.
    Streaming,
    /// The published state is for the next server, and no longer changes.
    Released,
    /// The socket has failed.
    Broken,
}

/// What is needed of a request when its answer ends.
#[derive(Default)]
struct Request {
    command: u8,
    class: Class,
    statement_id: u32,
    /// Only a request that changes the profile keeps them.
    arguments: Vec<u8>,
    /// It has another packet.
    is_continued: bool,
}

/// See the module.
pub struct Session<C: Channel> {
    wire: Wire<C>,
    profile: Profile,
    mode: Mode,
    request: Request,
    response: Response,
    /// The part of the client's next packet that has come, and the position at which it began.
    incoming: Vec<u8>,
    incoming_position: u64,
    /// The packet that the server reads, and how far it is.
    offered: Vec<u8>,
    taken_bytes: usize,
    /// The server's output that has not left.
    output: Vec<u8>,
    /// Each has the ID of its statement, or zero.
    pins: BTreeSet<(PinReason, u32)>,
    statements_bytes: usize,
    is_resumed: bool,
}

impl<C: Channel> Session<C> {
    /// Takes over a connection. The next output is the login's OK packet. `None`: the client stays with its server, and the file says why.
    pub fn begin(mut channel: C, beginning: Beginning<C::Cipher>, server: &dyn Server) -> Option<Session<C>> {
        let Beginning {
            handshake,
            connection_id,
            positions: [received, sent],
            tls,
        } = beginning;
        let (login, account) = (Login::parse(&handshake, server.is_mysql()), server.account());
        let pin = match &login {
            None => Some(PinReason::Protocol),
            Some(login) if login.is_compressed() => Some(PinReason::Compression),
            Some(login) if login.has(TLS) && tls.is_none() => Some(PinReason::Tls),
            Some(_) => account.is_none().then_some(PinReason::Authentication),
        };
        let [record, next_record] =
            tls.filter(|_| pin.is_none())
                .map_or_else(Default::default, |(secrets, numbers)| {
                    channel.area(SECRETS).copy_from_slice(&secrets.0);
                    numbers
                });
        let mut profile = Profile {
            login: login.unwrap_or_default(),
            ..Profile::default()
        };
        (profile.login.account, profile.login.history) = (account.unwrap_or_default(), server.history().to_vec());
        profile.login.is_read_only = server.is_reader();
        profile.environment.database = server.database().to_vec();
        let head = Head {
            phase: Phase::Uncovered,
            pin,
            connection_id,
            allows_multiple_statements: profile.login.has(MULTIPLE_STATEMENTS),
            input_start: received,
            consumed: Cursor {
                position: received,
                record,
                ..Cursor::default()
            },
            received,
            output_start: sent,
            sent,
            output_end: sent,
            next_record,
            ..Head::default()
        };
        let mut wire = Wire::new(channel, head);
        wire.replace_journal(&profile.encode());
        wire.publish();
        pin.is_none().then(|| Session::new(wire, profile, Mode::Running))
    }

    /// Continues the session that the proxy has put into the file. The next output is the server's greeting.
    pub fn resume(channel: C, head: Head) -> io::Result<Session<C>> {
        let mut wire = Wire::new(channel, head);
        wire.head.attempts_count = head.attempts_count.saturating_add(1);
        wire.publish();
        let profile = Profile::decode(wire.journal()).ok_or_else(invalid)?;
        let restoration = Restoration::plan(&head, &profile).ok_or_else(invalid)?;
        Ok(Session::new(wire, profile, Mode::Restoring(restoration)))
    }

    fn new(wire: Wire<C>, profile: Profile, mode: Mode) -> Session<C> {
        Session {
            statements_bytes: profile.statements.values().map(Statement::journal_bytes).sum(),
            is_resumed: matches!(mode, Mode::Restoring(_)),
            incoming_position: wire.cursor.position,
            wire,
            profile,
            mode,
            request: Request::default(),
            response: Response::default(),
            incoming: Vec::new(),
            offered: Vec::new(),
            taken_bytes: 0,
            output: Vec::new(),
            pins: BTreeSet::new(),
        }
    }

    /// The cipher suite of a client with TLS.
    pub fn suite(&mut self) -> Option<u16> {
        self.wire.suite()
    }

    /// The account that may log in without a password. There is one only while the server gets none of the client's input.
    pub fn resumed_account(&self) -> Option<&Account> {
        matches!(self.mode, Mode::Restoring(_)).then_some(&self.profile.login.account)
    }

    /// Whether `PREVIOUS VALUE FOR` may lack a value that the session has taken on another server.
    pub fn has_lost_sequence_values(&self) -> bool {
        self.wire.head.has_lost_sequence_values
    }

    /// Whether the next read ends the server's session, even without input.
    pub fn wants_to_leave(&self, server: &dyn Server) -> bool {
        let Head {
            phase,
            transaction,
            pin,
            ..
        } = self.wire.head;
        let can_move = phase == Phase::Idle && transaction != Transaction::Open && pin.is_none();
        server.is_stopping() || (can_move && server.is_recalled())
    }

    /// Whether the proxy takes it over once the server has closed its socket.
    pub fn is_released(&self) -> bool {
        matches!(self.mode, Mode::Released)
    }

    /// Whether it has begun on a reader. It then stays read-only on any server.
    pub fn is_read_only(&self) -> bool {
        self.profile.login.is_read_only
    }

    /// The session's own thread has crashed. No other server gets the request, and the client gets no error that invites a retry.
    pub fn note_crash(&mut self) {
        if matches!(self.mode, Mode::Running | Mode::Restoring(_)) {
            self.wire.head.pin = Some(PinReason::Crashed);
            self.wire.publish();
        }
    }

    /// The session has state that lasts until it is reset.
    pub fn pin(&mut self, reason: PinReason) {
        self.pins.insert((reason, 0));
    }

    /// The running request is about to change a table, which may have no rollback.
    pub fn note_write(&mut self, is_transactional: bool) {
        let outcome = match is_transactional {
            true => self.request.class.outcome(&self.wire.head, true),
            false => self.wire.head.doubtful_outcome(),
        };
        let is_revocable =
            matches!(self.mode, Mode::Running) && self.wire.head.phase == Phase::Running(Outcome::RolledBack);
        if is_revocable && outcome != Outcome::RolledBack && !self.request.class.is_repeatable() {
            self.wire.head.phase = Phase::Running(outcome);
            self.wire.publish();
        }
    }

    /// The running request is about to do something that no rollback undoes. That pins the session until its transaction ends.
    pub fn note_lasting_effect(&mut self) {
        self.note_write(false);
        self.pin(PinReason::LastingEffect);
    }

    /// Gives the server input, as a socket that does not block would.
    pub fn read(&mut self, into: &mut [u8], server: &dyn Server) -> io::Result<usize> {
        while self.taken_bytes == self.offered.len() {
            self.offered.clear();
            self.offered.shrink_to(CHUNK_BYTES);
            self.taken_bytes = 0;
            let stepped = self.step(into.len(), server);
            match self.checked(stepped) {
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                stepped => stepped?,
            }
        }
        let count = into.len().min(self.offered.len() - self.taken_bytes);
        into[..count].copy_from_slice(&self.offered[self.taken_bytes..][..count]);
        self.taken_bytes += count;
        Ok(count)
    }

    fn step(&mut self, wanted: usize, server: &dyn Server) -> io::Result<()> {
        let wants_input = self.request.is_continued || self.response.wants_input();
        match &mut self.mode {
            Mode::Released | Mode::Broken => return Err(ErrorKind::UnexpectedEof.into()),
            Mode::Running if !wants_input => self.finish(server)?,
            _ if server.is_stopping() => self.mode = Mode::Released,
            Mode::Restoring(restoration) => match restoration.advance(&mut self.profile, server) {
                Ok(Some(request)) => self.offered = request,
                Ok(None) => self.finish_restoration(server)?,
                Err(failure) => self.fail_restoration(failure),
            },
            // Another thread polls the socket for a semi-synchronous replica's acknowledgements.
            Mode::Streaming => {
                self.wire.consume();
                self.wire.read(&mut self.offered, wanted.max(1), false)?;
            }
            Mode::Running => {
                self.offer_packet()?;
                self.response.next_sequence = self.offered[HEADER_BYTES - 1].wrapping_add(1);
                self.note_progress();
                self.wire.publish();
            }
            Mode::Idle => match self.wants_to_leave(server) {
                true => self.release(),
                false => self.begin_request()?,
            },
        }
        Ok(())
    }

    /// Offers the client's next packet to the server, once it is whole.
    fn offer_packet(&mut self) -> io::Result<()> {
        loop {
            match HEADER_BYTES + packet::payload_bytes(&self.incoming).unwrap_or(0) - self.incoming.len() {
                0 => break,
                missing => self.wire.read(&mut self.incoming, missing, true)?,
            }
        }
        self.wire.consume();
        std::mem::swap(&mut self.incoming, &mut self.offered);
        self.incoming_position = self.wire.cursor.position;
        self.request.is_continued = self.offered.len() == HEADER_BYTES + PAYLOAD_BYTES_MAX;
        Ok(())
    }

    fn note_progress(&mut self) {
        self.wire.head.error_sequence = self.response.error_sequence().filter(|_| !self.request.is_continued);
        if self.response.has_several_results {
            self.wire.head.phase = Phase::Running(Outcome::Partial);
        }
    }

    /// Takes some of the server's output, and returns how much.
    pub fn write(&mut self, bytes: &[u8], server: &dyn Server) -> io::Result<usize> {
        let bytes = &bytes[..bytes.len().min(CHUNK_BYTES)];
        let written = match &mut self.mode {
            Mode::Released | Mode::Broken => Err(ErrorKind::BrokenPipe.into()),
            Mode::Restoring(restoration) => {
                restoration.note_output(bytes);
                Ok(())
            }
            Mode::Streaming => self.wire.send(bytes),
            Mode::Running if !self.response.is_complete() => self.pass_answer(bytes, server),
            // This is the server's goodbye, which a client that moves must not get.
            Mode::Running | Mode::Idle if server.is_stopping() => Ok(()),
            Mode::Running | Mode::Idle => {
                self.pin(PinReason::Protocol);
                self.wire.head.phase = Phase::Uncovered;
                self.output.extend_from_slice(bytes);
                self.send_output(self.output.len())
            }
        };
        self.checked(written).map(|()| bytes.len())
    }

    fn pass_answer(&mut self, bytes: &[u8], server: &dyn Server) -> io::Result<()> {
        self.output.extend_from_slice(bytes);
        let count = self.response.advance(&mut self.output);
        // A statement that was killed may fail after its commit, and its functions return early.
        if (self.response.has_failed || self.response.has_rows) && server.is_stopping() {
            self.mode = Mode::Released;
        } else if !self.response.is_complete() {
            self.note_progress();
            self.send_output(count)?;
        }
        Ok(())
    }

    fn send_output(&mut self, count: usize) -> io::Result<()> {
        self.wire.send(self.output.drain(..count).as_slice())
    }

    fn checked(&mut self, result: io::Result<()>) -> io::Result<()> {
        if result
            .as_ref()
            .is_err_and(|error| error.kind() != ErrorKind::WouldBlock)
            && !matches!(self.mode, Mode::Released)
        {
            self.mode = Mode::Broken;
        }
        result
    }

    /// The server closes the connection. The session ends too, unless it has been released or the server is shutting down.
    pub fn close(mut self, server: &dyn Server) -> io::Result<()> {
        match &self.mode {
            Mode::Released => {}
            // An error does not say whether a transaction is open, and Galera has rolled it back by now.
            Mode::Running if server.is_stopping() && self.response.is_complete() && !self.response.has_failed => {
                self.finish(server)?
            }
            _ if server.is_stopping() => {}
            Mode::Restoring(restoration) => self.fail_restoration(restoration.failure().unwrap_or(Failure::Transient)),
            mode => {
                self.wire.head.phase = Phase::Over;
                self.wire.publish();
                if matches!(mode, Mode::Running) {
                    self.send_output(self.output.len())?;
                }
            }
        }
        Ok(())
    }

    fn finish_restoration(&mut self, server: &dyn Server) -> io::Result<()> {
        self.mode = Mode::Idle;
        let head = &mut self.wire.head;
        server.restore_results(head.facts.results);
        head.moves_count = head.moves_count.wrapping_add(1);
        head.has_lost_sequence_values |= head.facts.has_sequence_values;
        head.facts = server.facts();
        if head.transaction == Transaction::Open {
            head.transaction = Transaction::Lost;
        }
        // A request that is repeated may have ended the previous server.
        if head.consumed.position == head.received {
            head.attempts_count = 0;
        }
        self.wire.flush()?;
        match self.wire.head.phase {
            Phase::Running(outcome) => self.report(outcome),
            _ => Ok(()),
        }
    }

    fn fail_restoration(&mut self, failure: Failure) {
        match failure {
            Failure::Transient => self.wire.head.attempts_count -= 1,
            Failure::Final(text) => {
                (self.wire.head.pin, self.profile.failure) = (Some(PinReason::NotRestored), text);
                self.save(Topic::Failure);
            }
        }
        self.release();
    }

    /// Leaves the client to the proxy, and ends the server's session in order.
    fn release(&mut self) {
        self.wire.publish();
        (self.mode, self.offered) = (Mode::Released, packet::build(0, &[&[command::QUIT]]));
    }

    fn save(&mut self, topic: Topic) {
        if !self.wire.append_to_journal(&self.profile.entry(topic)) {
            self.wire.replace_journal(&self.profile.encode());
        }
    }
}
