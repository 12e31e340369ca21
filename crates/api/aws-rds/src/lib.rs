//! Translates the RDS API to the typed operations.
