//! What an entry says.

use std::fmt::Display;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::{FIELD_BYTES_MAX, STATEMENT_BYTES_MAX};

/// What an entry is about.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// An attempt to log in to a database.
    Login,
    /// A command, or a request to the API or the console.
    Operation,
    /// The use of an encryption key.
    Key,
    /// A statement that the engine's audit extension has reported.
    Sql,
    /// The audit log itself.
    Log,
}

/// How an action ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It had not ended when the entry was made.
    Started,
    /// It was carried out.
    Succeeded,
    /// The caller was not authenticated or not permitted.
    Refused,
    /// It ended with another error.
    Failed,
}

/// A time in UTC, in RFC 3339 with six decimals. Times are compared as text, so a search does not parse them.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Time(String);

impl From<Timestamp> for Time {
    fn from(time: Timestamp) -> Time {
        Time(format!("{time:.6}"))
    }
}

/// Declares [`Entry`] with its optional texts, and a builder method for each.
macro_rules! entry {
    ($(#[$doc:meta] $field:ident: $bytes_max:expr,)*) => {
        /// One event. It must not contain a password, a token or a key.
        #[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
        #[must_use]
        pub struct Entry {
            /// When it happened. Processes write in batches, so the chain is only roughly in the order of time.
            pub time: Time,
            /// What it is about.
            pub kind: Kind,
            /// What was done, such as `connect` or `unwrap-key`.
            pub action: String,
            /// How that ended.
            pub outcome: Outcome,
            $(#[$doc] #[serde(skip_serializing_if = "Option::is_none")] pub $field: Option<String>,)*
            /// The number that an entry of the kind `log` reports.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub count: Option<u64>,
        }

        impl Entry {
            /// An action that has just succeeded.
            pub fn new(kind: Kind, action: impl Display) -> Entry {
                Entry {
                    time: Timestamp::now().into(),
                    kind,
                    action: truncated(action.to_string(), FIELD_BYTES_MAX),
                    outcome: Outcome::Succeeded,
                    $($field: None,)*
                    count: None,
                }
            }

            $(
                #[$doc]
                pub fn $field(mut self, text: impl Display) -> Entry {
                    self.$field = Some(truncated(text.to_string(), $bytes_max)).filter(|text| !text.is_empty());
                    self
                }
            )*
        }
    };
}

entry! {
    /// The daemon that recorded it.
    process: FIELD_BYTES_MAX,
    /// The cluster that it concerns.
    cluster: FIELD_BYTES_MAX,
    /// The database user, operating system user or access key that acted.
    user: FIELD_BYTES_MAX,
    /// The database.
    database: FIELD_BYTES_MAX,
    /// The client's IP address.
    client: FIELD_BYTES_MAX,
    /// The authentication method, or the front end of an operation.
    method: FIELD_BYTES_MAX,
    /// The name of what was acted on.
    object: FIELD_BYTES_MAX,
    /// The reason for the outcome, or another explanation.
    detail: FIELD_BYTES_MAX,
    /// The SQL text, without passwords.
    statement: STATEMENT_BYTES_MAX,
}

impl Entry {
    /// Decodes a line of the log.
    pub fn decode(line: &str) -> Option<Entry> {
        serde_json::from_str(line).ok()
    }

    /// The same action, which has not ended yet.
    pub fn started(mut self) -> Entry {
        self.outcome = Outcome::Started;
        self
    }

    /// The same action, refused for this reason.
    pub fn refused(mut self, reason: impl Display) -> Entry {
        self.outcome = Outcome::Refused;
        self.detail(reason)
    }

    /// The same action, failed with this error.
    pub fn failed(mut self, error: impl Display) -> Entry {
        self.outcome = Outcome::Failed;
        self.detail(error)
    }

    /// An entry about the log itself.
    pub(crate) fn of_log(action: &str, count: u64) -> Entry {
        Entry {
            count: Some(count),
            ..Entry::new(Kind::Log, action)
        }
    }
}

fn truncated(text: String, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        return text;
    }
    let end = (0..=bytes_max).rfind(|end| text.is_char_boundary(*end)).unwrap_or(0);
    format!("{}…", &text[..end])
}
