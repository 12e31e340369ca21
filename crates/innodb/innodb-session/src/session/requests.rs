//! What a session does at the beginning of a request, and at its end.

use std::io;

use session_codec::fixed::Fixed;

use super::{Mode, Session};
use crate::config::{SETTINGS_BYTES_MAX, STATEMENTS_BYTES_MAX};
use crate::head::{Outcome, Phase, PinReason, Transaction};
use crate::login::DEPRECATE_EOF;
use crate::packet::command::{
    BINLOG_DUMP, BINLOG_DUMP_GTID, BULK_EXECUTE, CHANGE_USER, CLOSE, EXECUTE, FETCH, FIELD_LIST, INIT_DB, LONG_DATA,
    PING, PREPARE, QUERY, QUIT, RESET, RESET_CONNECTION, SET_OPTION, STATISTICS,
};
use crate::packet::{self, HEADER_BYTES, IN_DOUBT, IN_DOUBT_TEXT, ROLLED_BACK};
use crate::profile::{Statement, Topic};
use crate::response::{CURSOR_EXISTS, IN_TRANSACTION, LAST_ROW_SENT, Options, Response};
use crate::restoration::Failure;
use crate::server::Server;
use crate::sql::Class;
use crate::statements::{FLAGS_AT, ID_AT, LAST_PREPARED};
use crate::wire::Channel;

/// `STMT_ID_MASK`.
const STATEMENT_ID_MAX: u32 = u32::MAX >> 1;

fn names_statement(command: u8) -> bool {
    matches!(command, EXECUTE | BULK_EXECUTE | LONG_DATA | CLOSE | RESET | FETCH)
}

impl<C: Channel> Session<C> {
    /// Offers the next request to the server, or answers it in the server's place.
    pub(super) fn begin_request(&mut self) -> io::Result<()> {
        let is_doubtful = self.incoming_position < self.wire.head.doubt_end;
        self.offer_packet()?;
        self.identify_request();
        let (command, class) = (self.request.command, self.request.class);
        self.response = Response::to(command, self.response_options());
        self.note_progress();
        let head = &mut self.wire.head;
        head.phase = Phase::Running(Outcome::RolledBack);
        if !class.is_repeatable() && is_doubtful {
            // A later request may have committed this one.
            let is_last = head.doubt_end <= head.consumed.position;
            let outcome = if is_last {
                class.outcome(head, true)
            } else {
                Outcome::Partial
            };
            return self.report(outcome);
        }
        if !class.is_repeatable() && head.transaction == Transaction::Lost {
            return self.report(Outcome::RolledBack);
        }
        if self.is_resumed && names_statement(command) && !self.translate_statement() {
            self.fail_restoration(Failure::Final("a prepared statement is no longer valid".to_owned()));
            return Ok(());
        }
        let head = &mut self.wire.head;
        (self.mode, head.phase) = (Mode::Running, Phase::Running(class.outcome(head, false)));
        if matches!(command, BINLOG_DUMP | BINLOG_DUMP_GTID) {
            (self.mode, head.phase, head.pin) = (Mode::Streaming, Phase::Uncovered, Some(PinReason::Replication));
        }
        if !class.is_repeatable() {
            self.wire.publish();
        }
        Ok(())
    }

    fn identify_request(&mut self) {
        let (head, request) = (&mut self.wire.head, &mut self.request);
        let (&command, arguments) = self.offered[HEADER_BYTES..].split_first().unwrap_or((&0, &[]));
        request.command = command;
        request.statement_id = match u32::get(arguments).filter(|_| names_statement(command)) {
            Some(LAST_PREPARED) if head.has_last_statement => head.last_statement_id,
            id => id.unwrap_or(LAST_PREPARED),
        };
        let statement = self.profile.statements.get_mut(&request.statement_id);
        request.class = match command {
            QUERY if !(request.is_continued && head.allows_multiple_statements) => {
                let text = arguments.strip_prefix(self.profile.login.query_prefix());
                text.map_or(Class::Other, |text| Class::of(text, head.allows_multiple_statements))
            }
            EXECUTE | BULK_EXECUTE => statement.as_ref().map_or(Class::Other, |statement| statement.class),
            FETCH => Class::Read,
            RESET_CONNECTION | CHANGE_USER => Class::Rollback,
            QUIT | INIT_DB | FIELD_LIST | STATISTICS | PING | PREPARE | LONG_DATA | CLOSE | RESET | SET_OPTION => {
                Class::Repeatable
            }
            _ => Class::Other,
        };
        head.has_last_statement &= command != PREPARE;
        if matches!(command, PREPARE | CHANGE_USER | SET_OPTION) {
            request.arguments = arguments.to_vec();
        }
        if statement.is_some_and(|statement| statement.note_types(&self.offered, self.profile.login.has_attributes())) {
            self.save(Topic::Types(self.request.statement_id));
        }
    }

    fn response_options(&self) -> Options {
        let (head, login, command) = (&self.wire.head, &self.profile.login, self.request.command);
        let mut ids = (head.last_statement_id.saturating_add(1)..=STATEMENT_ID_MAX).chain(1..=STATEMENT_ID_MAX);
        let free_id = || ids.find(|id| !self.profile.statements.contains_key(id));
        Options {
            omits_eof: login.has(DEPRECATE_EOF),
            wants_cursor: command == EXECUTE && self.offered.get(FLAGS_AT).is_some_and(|flags| flags & 1 != 0),
            adds_metadata_flag: self.is_resumed && login.caches_metadata(),
            shows_transaction: head.transaction == Transaction::Lost && self.request.class != Class::Rollback,
            statement_id: (self.is_resumed && command == PREPARE).then(free_id).flatten(),
        }
    }

    /// Makes the request name this server's statement. Returns `false` if the session cannot continue.
    fn translate_statement(&mut self) -> bool {
        let statement = self.profile.statements.get_mut(&self.request.statement_id);
        let server_id = statement.as_ref().and_then(|statement| statement.server_id);
        if let Some(id) = self.offered.get_mut(ID_AT..FLAGS_AT) {
            // No statement has an ID beyond the mask.
            server_id.unwrap_or(STATEMENT_ID_MAX + 1).put(id);
        }
        let has_names = self.profile.login.has_attributes();
        let is_usable =
            |statement: &mut Statement| server_id.is_some() && statement.supply_types(&mut self.offered, has_names);
        matches!(self.request.command, CLOSE | LONG_DATA) || statement.is_none_or(is_usable)
    }

    /// Tells the client what has become of its request and its transaction on the previous server.
    pub(super) fn report(&mut self, outcome: Outcome) -> io::Result<()> {
        let head = &mut self.wire.head;
        // The server would add the parts of a parameter to those of the client's next attempt.
        let can_continue =
            outcome != Outcome::Partial && !self.pins.contains(&(PinReason::LongData, self.request.statement_id));
        let Some(sequence) = head.error_sequence.filter(|_| can_continue) else {
            (head.phase, head.pin) = (Phase::Running(outcome), Some(PinReason::Interrupted));
            self.release();
            return Ok(());
        };
        let (code, text) = match outcome {
            Outcome::RolledBack => (
                ROLLED_BACK,
                "the transaction was rolled back; try restarting transaction",
            ),
            Outcome::Unknown | Outcome::Partial => (IN_DOUBT, IN_DOUBT_TEXT),
        };
        (head.phase, head.transaction, head.error_sequence, head.attempts_count) =
            (Phase::Idle, Transaction::None, Some(1), 0);
        self.offered.clear();
        self.wire.send(&packet::error(
            sequence,
            code,
            &format!("the server has exited, and {text}"),
        ))
    }

    /// Records what the request has changed, and sends the end of its answer.
    pub(super) fn finish(&mut self, server: &dyn Server) -> io::Result<()> {
        self.apply_request(server);
        if !self.response.is_complete() {
            self.pin(PinReason::Protocol);
        }
        match self
            .profile
            .environment
            .refreshed(server)
            .filter(|now| *now != self.profile.environment)
        {
            Some(now) if SETTINGS_BYTES_MAX < now.encode().len() => self.pin(PinReason::TooLarge),
            Some(now) => {
                if now.pins() {
                    self.pin(PinReason::Setting);
                }
                self.profile.environment = now;
                self.save(Topic::Environment);
            }
            None => {}
        }
        let head = &mut self.wire.head;
        head.facts = server.facts();
        if !head.facts.is_in_transaction {
            self.pins.remove(&(PinReason::LastingEffect, 0));
        }
        head.pin = server.pin().or(self.pins.first().map(|(reason, _)| *reason));
        head.transaction = match head.transaction {
            // Galera rolls a transaction back at any time, and tells the client at its next statement.
            unchanged @ (Transaction::Open | Transaction::Lost) if self.request.class == Class::Repeatable => unchanged,
            _ if head.facts.is_in_transaction || self.response.status & IN_TRANSACTION != 0 => Transaction::Open,
            _ => Transaction::None,
        };
        (self.mode, head.phase, head.error_sequence, head.attempts_count) = (Mode::Idle, Phase::Idle, Some(1), 0);
        self.send_output(self.output.len())
    }

    fn apply_request(&mut self, server: &dyn Server) {
        let (arguments, id) = (std::mem::take(&mut self.request.arguments), self.request.statement_id);
        let has_failed = self.response.has_failed;
        match self.request.command {
            PREPARE => self.add_statement(arguments),
            SET_OPTION if !has_failed => self.wire.head.allows_multiple_statements = arguments.first() != Some(&1),
            RESET_CONNECTION if !has_failed => self.reset(),
            CHANGE_USER => {
                self.reset();
                match self
                    .profile
                    .login
                    .changed(&arguments)
                    .zip(server.account())
                    .filter(|_| !has_failed)
                {
                    Some((login, account)) => {
                        self.pins.remove(&(PinReason::Authentication, 0));
                        self.profile.login = login;
                        self.profile.login.account = account;
                        self.save(Topic::Login);
                    }
                    None => self.pin(PinReason::Authentication),
                }
            }
            _ if !self.profile.statements.contains_key(&id) => {}
            LONG_DATA => self.pins.extend([(PinReason::LongData, id)]),
            FETCH if self.response.status & LAST_ROW_SENT == 0 => {}
            FETCH => self.unpin(id, &[PinReason::Cursor]),
            CLOSE => {
                self.unpin(id, &[PinReason::Cursor, PinReason::LongData, PinReason::TooLarge]);
                self.statements_bytes -= self
                    .profile
                    .statements
                    .remove(&id)
                    .map_or(0, |closed| closed.journal_bytes());
                self.save(Topic::Statement(id));
            }
            _ => {
                self.unpin(id, &[PinReason::Cursor, PinReason::LongData]);
                if self.response.options.wants_cursor && self.response.status & CURSOR_EXISTS != 0 {
                    self.pins.insert((PinReason::Cursor, id));
                }
            }
        }
    }

    fn unpin(&mut self, id: u32, reasons: &[PinReason]) {
        for reason in reasons {
            self.pins.remove(&(*reason, id));
        }
    }

    fn add_statement(&mut self, text: Vec<u8>) {
        let Some((server_id, parameters_count)) = self.response.prepared.filter(|_| !self.response.has_failed) else {
            return;
        };
        let id = self.response.options.statement_id.unwrap_or(server_id);
        let mut statement = Statement {
            class: Class::of(&text, false),
            text,
            context: self.profile.environment.context(),
            parameters_count,
            server_id: Some(server_id),
            ..Statement::default()
        };
        if STATEMENTS_BYTES_MAX < self.statements_bytes + statement.journal_bytes() {
            (statement.text, statement.context) = Default::default();
            self.pins.insert((PinReason::TooLarge, id));
        }
        self.statements_bytes += statement.journal_bytes();
        self.profile.statements.insert(id, statement);
        (self.wire.head.last_statement_id, self.wire.head.has_last_statement) = (id, true);
        self.save(Topic::Statement(id));
    }

    /// The server has returned the session to its state after the login.
    fn reset(&mut self) {
        self.profile.statements.clear();
        self.profile.environment.settings.clear();
        self.pins.retain(|(reason, _)| *reason == PinReason::Authentication);
        (self.statements_bytes, self.wire.head.has_lost_sequence_values) = (0, false);
        self.wire.replace_journal(&self.profile.encode());
    }
}
