//! What the libraries inside MariaDB and MySQL have in common. `LD_PRELOAD` puts their functions in the place of those of the C library
//! by which a server reaches its data directory and its clients.
//!
//! This crate replaces the functions that need no knowledge of the server. Each library builds the others from the parts here.
//!
//! | module | job |
//! |---|---|
//! | [`server`], [`setup`] | what each library tells this crate about its server, and what the instance has told that |
//! | [`instance`], [`durability`] | the connections to the instance process, the one order of all changes, and the waits for them |
//! | [`commits`] | when a commit becomes visible, and what has to wait until it is durable |
//! | [`names`], [`paths`] | calls that take a path, and whether that lies in the data directory |
//! | [`contents`], [`handles`] | calls that take an open file, and which file that is |
//! | [`encrypted_files`] | the local files of an encrypted cluster |
//! | [`pages`] | InnoDB's pages come from the volume |
//! | [`growth`] | tables do not grow while the volume is full |
//! | [`endpoint`], [`clients`], [`logins`], [`iam`] | the endpoint's clients, whom the server accepts as its own |
//! | [`sessions`] | what lets those clients continue on the next server |
//! | [`maintenance`], `memory` | SQL that the instance runs without an account; the state of the buffer pool |
//! | `load`, [`accounting`], [`audit`] | the samples and query counts of Performance Insights; the audit log |
//! | [`replication`] | what keeps readers and further writers equal to the writer |
//! | [`functions`], [`aurora`] | the SQL functions that call models and Lambda; Aurora's status variables and table |
//! | [`isolation`] | TLS files and root's logins, for a server that runs as a user of its own |
//! | [`read_only`] | the clients of a read-only endpoint that are on the writer |
//! | [`read_lease`] | answers wait while the writer has no read lease |
//! | [`calls`], [`patches`], [`symbols`], [`plugin_variables`], [`thd`], [`threads`] | the functions that were replaced, what the server exports, and the library's threads |
//!
//! Invariants:
//! - A sync returns when the volume has every change before it, or never: without its instance the server ends at once. Only that of a
//!   commit may return earlier.
//! - The log and the tablespaces are open for reading only, so a write that comes around the library fails.
//! - The library's own calls come through its functions, too. For files that it does not know, those take no lock.

pub mod accounting;
pub mod audit;
pub mod aurora;
pub mod calls;
pub mod clients;
pub mod commits;
pub mod contents;
pub mod durability;
pub mod encrypted_files;
pub mod endpoint;
pub mod functions;
pub mod growth;
pub mod handles;
pub mod iam;
pub mod instance;
pub mod isolation;
mod load;
pub mod logins;
pub mod maintenance;
mod memory;
pub mod names;
pub mod pages;
pub mod patches;
pub mod paths;
pub mod plugin_variables;
pub mod read_lease;
pub mod read_only;
pub mod replication;
pub mod server;
pub mod sessions;
pub mod setup;
pub mod symbols;
pub mod thd;
pub mod threads;
