//! Requests between the processes of Borealis, as lines of JSON. The functions here are asynchronous, and [`blocking`] has their twins.
//!
//! Invariants:
//! - No message is read without a size limit and a deadline, or written without a deadline. A deadline covers the whole message.
//! - No error quotes a message, because it may contain a secret.
//! - A server outlasts a failure of `accept`, such as a lack of file descriptors.

mod asynchronous;
pub mod blocking;
mod message;

pub use asynchronous::{
    accept, ask, listen, receive, receive_line, receive_to_end, receive_unless_silent, send, serve,
};
pub use message::{Limits, decode};

#[cfg(test)]
mod tests;
