//! What a client's session is, written where it outlives the backend.
//!
//! The proxy attaches a client's socket to a backend, with which it shares a file in memory: the *shared session state*. All bytes between
//! client and backend pass through it, and the backend records there how far the conversation is and what the session has. When the
//! backend exits, the proxy copies the session into the next backend's shared state. That includes the keys and record numbers of TLS.
//!
//! Invariants:
//! - A backend may be killed at any instruction. What it published last, with the kernel's counts, is true then.
//! - No byte of the client is lost or read twice, and no byte to it is sent twice or left out of a message.
//! - A client whose request was cut off sees what it would see had the running statement failed, or the answer to a commit that
//!   came through.

mod cancellation;
mod checkpoint;
mod conversation;
mod detached_session;
mod encoding;
mod heads;
mod interruption;
pub mod layout;
pub mod lineage;
pub mod listing;
pub mod message;
mod outlook;
mod patience;
mod private_channel;
pub mod read_only;
pub mod record;
mod session;
mod shared_state;

pub use cancellation::{Cancellation, Progress};
pub use checkpoint::{Capture, Checkpoints};
pub use conversation::{Block, Commit, Completion, Conversation, Identity, Rest};
pub use detached_session::DetachedSession;
pub use heads::{GOODBYE_BYTES_MAX, Heads};
pub use outlook::{Outlook, PinReason};
pub use patience::{Patience, Wait};
pub use record::{Number, Secrets};
pub use session::{Change, Session, Topic};
pub use session_codec::{fields, handshake};
pub use shared_state::{Answer, Channel, Loss, Resumption, SharedState, Verdict};

#[cfg(test)]
mod tests;
