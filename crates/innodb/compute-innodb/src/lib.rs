//! What the instance processes of MariaDB and MySQL have in common: a data directory that is kept in the volume.
//!
//! | module | job |
//! |---|---|
//! | [`import`] | what a new volume begins with |
//! | [`directory`] | the names and lengths of the data directory's files, as the volume keeps them |
//! | [`flush`] | from changes of that directory to flushes |
//! | [`local`] | its copy on the local disk, laid out when the server asks |
//! | [`reserve`] | what the instance does when that disk is full |
//! | [`changes`], [`questions`], [`pages`] | the library's connections, and the pages that it asks for |
//! | [`process`], [`writer`] | the server's process, and one run of it as the writer |
//! | [`config`], [`options`] | where things are, and option files |
//! | [`maintenance`], [`resizer`] | SQL in a session that needs no account; the buffer pool follows the capacity |
//! | [`binlog_settings`], `binlog_state`, [`publisher`], [`reader_starts`] | what the writer does for readers |
//! | [`reader`], [`binlog`], [`changed_pages`] | one run of a reader, the events that it applies, and its own pages |
//! | [`binlog_names`] | the binlog's files after a fork |

pub mod binlog;
pub mod binlog_names;
pub mod binlog_settings;
mod binlog_state;
pub mod changed_pages;
pub mod changes;
pub mod config;
pub mod copy_rules;
pub mod directory;
pub mod flush;
pub mod import;
pub mod local;
pub mod maintenance;
pub mod options;
pub mod pages;
pub mod process;
pub mod publisher;
pub mod questions;
pub mod reader;
pub mod reader_starts;
pub mod reserve;
pub mod resizer;
pub mod writer;
