//! The requests with which a session is restored. They run with the account's own privileges, and the client sees none of the answers.

use std::collections::VecDeque;

use session_codec::fixed::Fixed;

use crate::head::Head;
use crate::login::{Login, MULTIPLE_STATEMENTS, NO_PASSWORD};
use crate::packet::{self, EOF, ERROR, HEADER_BYTES, command};
use crate::profile::{Environment, Profile};
use crate::server::Server;

/// This much of an answer holds any error.
const ANSWER_BYTES_MAX: usize = 1 << 10;
/// `ER_UNKNOWN_COM_ERROR` and `ER_LOCK_WAIT_TIMEOUT`, with which a Galera node says that it is not ready.
const TRANSIENT_ERRORS: [u16; 2] = [1047, 1205];
const ISOLATION_LEVELS: [&str; 4] = ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
const CAUSAL_READ: &str = "SET STATEMENT wsrep_sync_wait = 1 FOR SELECT 1";
const LOST_WARNINGS: &str =
    "SIGNAL SQLSTATE '01000' SET MESSAGE_TEXT = 'borealis: the warnings were lost with the previous server'";

enum Step {
    Greeting,
    Login,
    Account,
    CausalRead,
    Role(Vec<u8>),
    Database(Vec<u8>),
    Setting(String, Option<Vec<u8>>),
    Prepare(u32),
    Request(Vec<u8>),
}

/// Why a session is not restored.
pub(crate) enum Failure {
    /// Another attempt may succeed.
    Transient,
    Final(String),
}

pub(crate) struct Restoration {
    /// The first step waits for its answer. Each has the statement that it is for, if only that one needs it.
    steps: VecDeque<(Step, Option<u32>)>,
    answer: Vec<u8>,
}

fn query(login: &Login, text: impl AsRef<[u8]>) -> Vec<u8> {
    packet::build(0, &[&[command::QUERY], login.query_prefix(), text.as_ref()])
}

fn identifier(name: &[u8]) -> String {
    format!("`{}`", String::from_utf8_lossy(name).replace('`', "``"))
}

/// It means the same in every `sql_mode` and character set.
fn string_literal(value: &[u8]) -> String {
    format!(
        "_utf8mb4 x'{}'",
        String::from_iter(value.iter().map(|byte| format!("{byte:02x}")))
    )
}

fn as_number(value: &[u8]) -> Option<&str> {
    let text = str::from_utf8(value).ok()?;
    (text.ends_with(|last: char| last.is_ascii_digit()) && text.parse::<f64>().is_ok()).then_some(text)
}

fn literal(value: Option<&[u8]>) -> String {
    let Some(value) = value else { return "NULL".to_owned() };
    as_number(value).map_or_else(|| string_literal(value), str::to_owned)
}

fn assignment(login: &Login, name: &str, literal: &str) -> Vec<u8> {
    query(
        login,
        format!("SET SESSION {} = {literal}", identifier(name.as_bytes())),
    )
}

/// The steps that select a role or a database, whose name is in UTF-8.
fn named(name: Vec<u8>, step: fn(Vec<u8>) -> Step) -> impl Iterator<Item = Step> {
    let utf8 = || Step::Setting("character_set_client".to_owned(), Some(b"utf8mb4".to_vec()));
    (!name.is_ascii()).then(utf8).into_iter().chain([step(name)])
}

fn entering(environment: Environment) -> impl Iterator<Item = Step> {
    let settings = environment
        .settings
        .into_iter()
        .map(|(name, value)| Step::Setting(name, value));
    named(environment.database, Step::Database).chain(settings)
}

impl Restoration {
    pub(crate) fn plan(head: &Head, profile: &Profile) -> Option<Restoration> {
        let first = [Step::Greeting, Step::Login, Step::Account, Step::CausalRead].into_iter();
        let first = first.chain(named(profile.environment.role.clone(), Step::Role));
        let mut steps = VecDeque::from_iter(first.map(|step| (step, None)));
        for (id, statement) in &profile.statements {
            let own = entering(Environment::decode(&statement.context)?).chain([Step::Prepare(*id)]);
            steps.extend(own.map(|step| (step, Some(*id))));
        }
        let (facts, allows_several) = (head.facts, head.allows_multiple_statements);
        let level = facts
            .next_isolation
            .and_then(|level| ISOLATION_LEVELS.get(usize::from(level)));
        let access = facts
            .is_next_read_only
            .map(|is_read_only| if is_read_only { "ONLY" } else { "WRITE" });
        let requests = [
            (allows_several != profile.login.has(MULTIPLE_STATEMENTS))
                .then(|| packet::build(0, &[&[command::SET_OPTION, u8::from(!allows_several), 0]])),
            level.map(|level| query(&profile.login, format!("SET TRANSACTION ISOLATION LEVEL {level}"))),
            access.map(|access| query(&profile.login, format!("SET TRANSACTION READ {access}"))),
            facts.has_warnings.then(|| query(&profile.login, LOST_WARNINGS)),
        ];
        let last = entering(profile.environment.clone()).chain(requests.into_iter().flatten().map(Step::Request));
        steps.extend(last.map(|step| (step, None)));
        Some(Restoration {
            steps,
            answer: Vec::new(),
        })
    }

    pub(crate) fn note_output(&mut self, bytes: &[u8]) {
        self.answer
            .extend(bytes.iter().take(ANSWER_BYTES_MAX - self.answer.len()));
    }

    /// The error with which the server has answered the current step.
    pub(crate) fn failure(&self) -> Option<Failure> {
        let [ERROR, low, high, rest @ ..] = packet::take(&mut &self.answer[..])? else {
            return None;
        };
        let text = rest.strip_prefix(b"#").and_then(|rest| rest.get(5..)).unwrap_or(rest);
        Some(match TRANSIENT_ERRORS.contains(&u16::from_le_bytes([*low, *high])) {
            true => Failure::Transient,
            false => Failure::Final(String::from_utf8_lossy(text).into_owned()),
        })
    }

    /// The server has answered. Returns its next request, or `None` when the session is restored.
    pub(crate) fn advance(&mut self, profile: &mut Profile, server: &dyn Server) -> Result<Option<Vec<u8>>, Failure> {
        let (failure, answer) = (self.failure(), std::mem::take(&mut self.answer));
        if let (Some((Step::Login, _)), [_, _, _, sequence, EOF, ..]) = (self.steps.front(), &answer[..]) {
            // The account has another authentication plugin.
            return Ok(Some(packet::build(sequence.wrapping_add(1), &[&NO_PASSWORD])));
        }
        match (self.steps.pop_front(), failure) {
            // The variable holds a string that only looks like a number.
            (Some((Step::Setting(name, Some(value)), owner)), Some(Failure::Final(_)))
                if as_number(&value).is_some() =>
            {
                self.steps.push_front((
                    Step::Request(assignment(&profile.login, &name, &string_literal(&value))),
                    owner,
                ));
            }
            // A driver's cache may hold a statement whose table is gone, and never use it again.
            (Some((_, Some(id))), Some(Failure::Final(_))) => self.steps.retain(|(_, owner)| *owner != Some(id)),
            (_, Some(failure)) => return Err(failure),
            (Some((Step::Prepare(id), _)), None) => {
                let statement = profile.statements.get_mut(&id).expect("the steps were made from these");
                statement.server_id = answer.get(HEADER_BYTES + 1..).and_then(u32::get);
            }
            _ => {}
        }
        while let Some((step, _)) = self.steps.front() {
            if let Some(request) = step.request(profile, server)? {
                return Ok(Some(request));
            }
            self.steps.pop_front();
        }
        require(
            server.database() == profile.environment.database,
            "its database was dropped",
        )
    }
}

fn require(condition: bool, otherwise: &str) -> Result<Option<Vec<u8>>, Failure> {
    condition
        .then_some(None)
        .ok_or_else(|| Failure::Final(otherwise.to_owned()))
}

impl Step {
    /// `None` if the server is in that state already.
    fn request(&self, profile: &Profile, server: &dyn Server) -> Result<Option<Vec<u8>>, Failure> {
        let (login, Environment { database, role, .. }) = (&profile.login, &profile.environment);
        Ok(match self {
            Step::Greeting => None,
            Step::Login => {
                require(
                    login.history == server.history(),
                    "the cluster was backtracked, or has moved to another region",
                )?;
                // `init_connect` may need the database, but access to it may need the role.
                Some(login.response(if role.is_empty() && database.is_ascii() {
                    database
                } else {
                    &[]
                }))
            }
            Step::Account => require(
                server.account().as_ref() == Some(&login.account),
                "its account has changed",
            )?,
            Step::CausalRead => {
                (server.setting("wsrep_on").as_deref() == Some(b"1")).then(|| query(login, CAUSAL_READ))
            }
            Step::Role(name) if *server.role() == *name => None,
            Step::Role(name) if name.is_empty() => Some(query(login, "SET ROLE NONE")),
            Step::Role(list) if login.is_mysql => Some(query(login, [b"SET ROLE ", &list[..]].concat())),
            Step::Role(name) => Some(query(login, format!("SET ROLE {}", identifier(name)))),
            Step::Database(name) if name.is_empty() || server.database() == name => None,
            Step::Database(name) => Some(packet::build(0, &[&[command::INIT_DB], name])),
            Step::Setting(name, value) if server.setting(name) == *value => None,
            Step::Setting(name, value) => Some(assignment(login, name, &literal(value.as_deref()))),
            Step::Prepare(id) => Some(packet::build(0, &[&[command::PREPARE], &profile.statements[id].text])),
            Step::Request(request) => Some(request.clone()),
        })
    }
}
