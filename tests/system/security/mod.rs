//! IAM authentication, password rotation, the isolation of database servers, leaks, and the audit log.

mod audit;
mod canary;
mod isolation;
mod password_rotation;
