//! The roles that the instance process creates and the library interprets.

/// The OID of `rds_superuser`. A released PostgreSQL uses no OID between 8000 and 9999, and refuses to drop such a role. A role that
/// only has the name, for example from a dump, is an ordinary one.
pub const RDS_SUPERUSER: u32 = 9700;

/// The previous passwords of one role that can be in their grace period.
pub const PREVIOUS_PASSWORDS_MAX: usize = 8;

/// How the names of the roles begin that hold the other passwords of a rotation.
pub const PASSWORD_HOLDER_PREFIX: &str = "pg_borealis_password_";

/// The role that holds the password which a rotation is about to give to `role`.
///
/// Only superusers can read the passwords of roles. Users cannot create or alter a role whose name begins with `pg_`, and dumps omit it.
pub fn pending_password_holder(role: u32) -> String {
    format!("{PASSWORD_HOLDER_PREFIX}{role}_pending")
}

/// The roles that hold its previous passwords, in no particular order. `VALID UNTIL` is the end of the grace period.
pub fn previous_password_holders(role: u32) -> impl Iterator<Item = String> {
    (1..=PREVIOUS_PASSWORDS_MAX).map(move |number| format!("{PASSWORD_HOLDER_PREFIX}{role}_{number}"))
}
