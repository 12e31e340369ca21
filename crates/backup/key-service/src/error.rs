//! Why a master key cannot be used.

use serde::{Deserialize, Serialize};

/// What has to change before another attempt can succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum KeyErrorKind {
    /// The service does not answer or is failing, or a file is absent.
    Unavailable,
    /// The credentials are missing or refused, or the key is disabled or unknown to the service.
    Denied,
    /// The master key is not the one that wrapped the data key.
    WrongKey,
    /// A name, a setting, a file or an envelope is malformed.
    Invalid,
}

/// A failure to wrap or unwrap a data key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct KeyError {
    /// The class of the failure.
    pub kind: KeyErrorKind,
    /// What happened.
    pub message: String,
    /// What the operator can do about it.
    pub hint: String,
}

impl KeyErrorKind {
    pub(crate) fn error(self, message: impl Into<String>, hint: &str) -> KeyError {
        KeyError {
            kind: self,
            message: message.into(),
            hint: hint.to_owned(),
        }
    }
}

impl KeyError {
    pub(crate) fn wrong_key(why: impl Into<String>) -> KeyError {
        KeyErrorKind::WrongKey.error(why, "provide the master key with which the data was encrypted")
    }

    pub(crate) fn damaged_envelope() -> KeyError {
        KeyErrorKind::Invalid.error(
            "the key envelope is damaged, or was written by a later release",
            "use an intact copy, and the release that wrote it",
        )
    }

    /// Begins the message with the master key and the class of the failure.
    pub(crate) fn about(self, master_key: &impl std::fmt::Display) -> KeyError {
        let summary = match self.kind {
            KeyErrorKind::Unavailable => format!("the master key {master_key} is unavailable"),
            KeyErrorKind::Denied => format!("access to the master key {master_key} is denied"),
            KeyErrorKind::WrongKey => format!("{master_key} is the wrong master key"),
            KeyErrorKind::Invalid => format!("the master key {master_key} cannot be used"),
        };
        KeyError {
            message: format!("{summary}: {}", self.message),
            ..self
        }
    }
}
