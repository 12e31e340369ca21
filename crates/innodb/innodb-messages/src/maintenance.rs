//! SQL that the library runs for the instance. A connection carries one request and one reply, each up to the end of its stream.

/// Where the library takes requests, in an instance's folder.
pub const SOCKET: &str = "sockets/maintenance";
/// A request that the library runs before the server accepts its first client, in an instance's folder.
pub const FIRST_REQUEST: &str = "temporary/first-request";
/// In an instance's folder: the statements that the server runs while it starts, if there are any.
pub const INIT_FILE: &str = "temporary/first.sql";
/// Between the statements of a request.
pub const SEPARATOR: char = '\0';
/// Ends a reply that has a line for each row, with tabs between its fields.
pub const SUCCESS: char = '\x06';
/// Ends a reply that is an error message.
pub const FAILURE: char = '\x15';
/// The view in the database `mysql` that stores the binlog retention period, if one was ever set.
pub const RETENTION_VIEW: &str = "borealis_binlog_retention";
/// In an instance's folder: the file from which a reader's instance learns how far its server has applied the binlog.
pub const POSITION_FILE: &str = "temporary/relay-log.info";
/// The user of MySQL's local sessions, and the definer of its built-in procedures.
pub const MYSQL_USER: &str = "borealis.sys";
