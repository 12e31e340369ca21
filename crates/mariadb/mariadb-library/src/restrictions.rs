//! Keeps accounts without `SUPER` from gaining it, in a cluster that has a restricted master user.
//!
//! MariaDB cannot exclude a database from a global privilege, and `CREATE USER` lets an account change the password of any other.
//! `schemas` makes the databases `mysql` and `sys` read-only, and `grant_tables` protects the accounts with more privileges.
//!
//! Invariant: in any other cluster, every hook passes its call on unchanged.

mod grant_tables;
mod schemas;
pub(crate) mod session;

use crate::calls;

/// Must run before MariaDB's `main`.
pub(crate) fn install() {
    session::install();
    if let Err(error) = schemas::install().and_then(|()| grant_tables::install()) {
        calls::end(format_args!("the system databases cannot be protected: {error}"));
    }
}
