//! A reader: WAL replay, and promotion to writer.

pub mod first_logins;
pub mod last_log_file;
pub mod promotion;
pub mod replay;
