//! The names of the administrator's account on both servers.

/// The administrator's account.
pub const ADMINISTRATOR: &str = "admin";
/// Its name once a restricted master user has taken the usual one.
pub const RENAMED_ADMINISTRATOR: &str = "rdsadmin";
/// Followed by the administrator's name, this names an empty table, which exists if the cluster has a restricted master user.
pub const RESERVATION_PREFIX: &str = "reserved_account_";
