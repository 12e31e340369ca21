//! Imports from S3 and exports to it. A file travels as frames of bytes and ends with an empty frame, so that a closed connection is
//! never taken for its end.
//!
//! | Operation | Messages after the request |
//! |---|---|
//! | Import | The gateway sends an [`Encoding`], the decoded file, and the file's stored size as a number. |
//! | Export | The gateway accepts with an empty frame. The server sends files, each followed by a [`Next`]. The gateway confirms with an empty frame. |

use serde::{Deserialize, Serialize};

/// The size of a frame at which its sender adds no more of the file.
pub const PIECE_BYTES: usize = 64 << 10;

/// An import or an export, as SQL gave it. The gateway validates it.
#[derive(Serialize, Deserialize)]
pub struct Request {
    /// A registered bucket.
    pub bucket: String,
    /// The file's key, including the registered prefix.
    pub file_path: String,
    /// The region in which the caller expects the bucket.
    pub region: Option<String>,
    /// What to do with the file.
    pub operation: Operation,
}

/// The direction of a transfer.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// The server reads the file.
    Import {
        /// They replace the registered credentials.
        credentials: Option<Credentials>,
    },
    /// The server writes the file.
    Export {
        /// It replaces the registered server-side encryption.
        kms_key: Option<String>,
    },
}

/// The caller's own access key.
#[derive(Serialize, Deserialize)]
pub struct Credentials {
    /// The access key ID.
    pub access_key: String,
    /// The secret access key.
    pub secret_key: String,
    /// The token of a temporary key.
    pub session_token: Option<String>,
}

/// What the gateway knows about the bytes that it sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Encoding {
    /// The file has no byte-order mark.
    Unknown,
    /// The gateway removes the byte-order mark, and converts UTF-16.
    Utf8,
}

/// What follows a file of an export.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Next {
    /// Another file follows.
    File,
    /// The query has succeeded, so the gateway completes all files.
    End,
}
