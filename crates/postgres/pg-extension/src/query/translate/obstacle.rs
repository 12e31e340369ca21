//! What keeps the evaluator from some work.

use crate::binding::pg_sys::{self, Oid};
use crate::server::c_string;

/// A reason that `EXPLAIN` can show.
#[derive(Clone, Copy)]
pub enum Obstacle {
    Type(Oid),
    Function(Oid),
    /// The function is known, but not with these arguments.
    Arguments(Oid),
    Collation(Oid),
    /// Equal values of this type can differ, such as 1.0 and 1.00.
    Equality(Oid),
    /// A whole sentence.
    Other(&'static str),
}

impl Obstacle {
    pub const SIZE: Obstacle = Obstacle::Other("the expressions exceed a limit");

    /// # Safety
    /// A transaction must be open.
    pub unsafe fn describe(self) -> String {
        // SAFETY: see above. Each function returns a C string, or null for a collation that does not exist.
        unsafe {
            let type_name = |of| c_string::text(pg_sys::format_type_be(of));
            let signature = |function| c_string::text(pg_sys::format_procedure(function));
            match self {
                Obstacle::Type(of) => format!("the type {} is not supported", type_name(of)),
                Obstacle::Function(function) => format!("the function {} is not supported", signature(function)),
                Obstacle::Arguments(function) => format!("the arguments of {} are not supported", signature(function)),
                Obstacle::Collation(Oid::INVALID) => "a text has no collation".to_owned(),
                Obstacle::Collation(collation) => {
                    let name = c_string::text(pg_sys::get_collation_name(collation));
                    format!("the collation \"{name}\" does not compare bytes")
                }
                Obstacle::Equality(of) => {
                    format!("equal values of the type {} can have different forms", type_name(of))
                }
                Obstacle::Other(reason) => reason.to_owned(),
            }
        }
    }
}
