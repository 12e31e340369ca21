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
//! | [`changed_pages`] | a reader's own pages |
//! | [`process`], [`writer`] | the server's process, and one run of it as the writer |
//! | [`options`] | option files |
//! | [`binlog_names`] | the binlog's files after a fork |

pub mod binlog_names;
pub mod changed_pages;
pub mod changes;
pub mod directory;
pub mod flush;
pub mod import;
pub mod local;
pub mod options;
pub mod pages;
pub mod process;
pub mod questions;
pub mod reserve;
pub mod writer;
