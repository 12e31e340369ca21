//! The Secrets Manager API, for database credentials.
