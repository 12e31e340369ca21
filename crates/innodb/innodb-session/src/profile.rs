//! The part of a session that rarely changes, and the entries of the journal that holds it.

use std::collections::BTreeMap;

use session_codec::fields;
use session_codec::fixed::Fixed;

use crate::login::Login;
use crate::server::Server;
use crate::sql::Class;

/// The settings with which a statement is parsed.
const PARSER_SETTINGS: [&str; 3] = ["character_set_client", "collation_connection", "sql_mode"];
/// These, the isolation level and the parser's follow a session even if it has not assigned them, because drivers remember them.
const DRIVER_SETTINGS: [&str; 3] = ["autocommit", "character_set_results", "time_zone"];
/// The head has their value.
const RESULT_SETTINGS: [&str; 2] = ["identity", "last_insert_id"];
/// Assigning the value that they show would not restore their state.
const PINNING_SETTINGS: [&str; 11] = [
    "gtid_next",
    "gtid_seq_no",
    "insert_id",
    "profiling",
    "pseudo_replica_mode",
    "pseudo_slave_mode",
    "rand_seed1",
    "rand_seed2",
    "system_versioning_asof",
    "timestamp",
    "wsrep_gtid_seq_no",
];

#[derive(Clone, PartialEq, Eq, Default)]
pub(crate) struct Environment {
    pub(crate) database: Vec<u8>,
    pub(crate) role: Vec<u8>,
    /// In this order a setting follows those that change it: `character_set_*` and `max_join_size`.
    pub(crate) settings: BTreeMap<String, Option<Vec<u8>>>,
}

impl Environment {
    /// The server's present values, or `None` if nothing can have changed.
    pub(crate) fn refreshed(&self, server: &dyn Server) -> Option<Environment> {
        let (assigned, database, role) = (server.take_assigned_settings(), server.database(), server.role());
        if assigned.is_empty() && self.database == database && self.role == *role && !self.settings.is_empty() {
            return None;
        }
        let mut settings = BTreeMap::new();
        let names = self.settings.keys().chain(&assigned).map(String::as_str);
        let isolation = if server.is_mysql() {
            "transaction_isolation"
        } else {
            "tx_isolation"
        };
        for name in names.chain(PARSER_SETTINGS).chain(DRIVER_SETTINGS).chain([isolation]) {
            if !settings.contains_key(name) && !RESULT_SETTINGS.contains(&name) {
                settings.insert(name.to_owned(), server.setting(name));
            }
        }
        Some(Environment {
            database: database.to_vec(),
            role: role.to_vec(),
            settings,
        })
    }

    pub(crate) fn pins(&self) -> bool {
        PINNING_SETTINGS.iter().any(|name| self.settings.contains_key(*name))
    }

    /// The encoding of the part that a prepared statement keeps.
    pub(crate) fn context(&self) -> Vec<u8> {
        self.encode_where(|name| PARSER_SETTINGS.contains(&name))
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_where(|_| true)
    }

    fn encode_where(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<u8> {
        let mut bytes = fields::join(&[&self.database, &self.role]);
        for (name, value) in self.settings.iter().filter(|(name, _)| is_wanted(name)) {
            for field in [
                name.as_bytes(),
                &[value.is_some().into()],
                value.as_deref().unwrap_or_default(),
            ] {
                fields::put(&mut bytes, field);
            }
        }
        bytes
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Environment> {
        let ([database, role], mut settings) = (fields::take(&mut bytes)?.map(<[u8]>::to_vec), BTreeMap::new());
        while !bytes.is_empty() {
            let [name, has_value, value] = fields::take(&mut bytes)?;
            settings.insert(
                str::from_utf8(name).ok()?.to_owned(),
                (has_value == [1]).then(|| value.to_vec()),
            );
        }
        Some(Environment {
            database,
            role,
            settings,
        })
    }
}

/// A statement of the binary protocol.
#[derive(Default)]
pub(crate) struct Statement {
    pub(crate) text: Vec<u8>,
    /// See [`Environment::context`]. It is empty if the statement is too large for the journal.
    pub(crate) context: Vec<u8>,
    pub(crate) parameters_count: u16,
    /// The parameter types that the client has sent last.
    pub(crate) types: Vec<u8>,
    pub(crate) class: Class,
    /// `None` if this server could not prepare it.
    pub(crate) server_id: Option<u32>,
    pub(crate) server_has_types: bool,
}

impl Statement {
    /// The most that its entries take in a compacted journal.
    pub(crate) fn journal_bytes(&self) -> usize {
        match self.context.len() {
            0 => 0,
            context => context + self.text.len() + 2 * usize::from(self.parameters_count) + 64,
        }
    }
}

/// What a journal entry replaces.
#[derive(Clone, Copy)]
pub(crate) enum Topic {
    Login,
    Environment,
    Statement(u32),
    Types(u32),
    Failure,
}

#[derive(Default)]
pub(crate) struct Profile {
    pub(crate) login: Login,
    pub(crate) environment: Environment,
    /// By the IDs that the client knows.
    pub(crate) statements: BTreeMap<u32, Statement>,
    /// Why the session was not restored.
    pub(crate) failure: String,
}

impl Profile {
    pub(crate) fn entry(&self, topic: Topic) -> Vec<u8> {
        let saved = |id| {
            self.statements
                .get(&id)
                .filter(|statement| !statement.context.is_empty())
        };
        let encode =
            |one: &Statement| fields::join(&[&one.text, &one.context, &one.parameters_count.to_le_bytes(), &one.types]);
        let (kind, id, value) = match topic {
            Topic::Login => (0, 0, self.login.encode()),
            Topic::Environment => (1, 0, self.environment.encode()),
            Topic::Statement(id) => (2, id, saved(id).map(encode).unwrap_or_default()),
            Topic::Types(id) => (3, id, saved(id).map(|one| one.types.clone()).unwrap_or_default()),
            Topic::Failure => (4, 0, self.failure.clone().into_bytes()),
        };
        fields::join(&[&[kind], &u32::to_le_bytes(id), &value])
    }

    /// The shortest journal.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let saved = self
            .statements
            .iter()
            .filter(|(_, statement)| !statement.context.is_empty());
        let topics = [Topic::Login, Topic::Environment, Topic::Failure].into_iter();
        Vec::from_iter(
            topics
                .chain(saved.map(|(id, _)| Topic::Statement(*id)))
                .map(|topic| self.entry(topic)),
        )
        .concat()
    }

    pub(crate) fn decode(mut journal: &[u8]) -> Option<Profile> {
        let mut profile = Profile::default();
        while !journal.is_empty() {
            let [kind, id, mut value] = fields::take(&mut journal)?;
            let id = u32::get(id)?;
            match kind {
                [0] => profile.login = Login::decode(value)?,
                [1] => profile.environment = Environment::decode(value)?,
                [2] if value.is_empty() => drop(profile.statements.remove(&id)),
                [2] => {
                    let [text, context, count, types] = fields::take(&mut value)?.map(<[u8]>::to_vec);
                    let (class, parameters_count) = (Class::of(&text, false), u16::get(&count)?);
                    profile.statements.insert(
                        id,
                        Statement {
                            text,
                            context,
                            parameters_count,
                            types,
                            class,
                            ..Statement::default()
                        },
                    );
                }
                [3] if value.is_empty() => {}
                [3] => profile.statements.get_mut(&id)?.types = value.to_vec(),
                [4] => profile.failure = String::from_utf8_lossy(value).into_owned(),
                _ => return None,
            }
        }
        Some(profile)
    }
}
