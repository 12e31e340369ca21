//! What differs in SQL: the library's functions, replaced built-in functions, and statements that are changed or refused.

pub mod cluster_functions;
pub mod event_triggers;
pub mod functions;
pub mod iam_role;
pub mod initial_privileges;
pub mod master_extensions;
pub mod move_database;
pub mod physical_backups;
pub mod protected_roles;
pub mod relation_bytes;
pub mod resource_managers;
pub mod subscriptions;
pub mod utility_statements;
