//! IAM authentication, password rotation, the isolation of database servers, and the audit log.

mod audit;
mod isolation;
mod password_rotation;
