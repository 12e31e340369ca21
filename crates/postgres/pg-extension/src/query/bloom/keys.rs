//! The join keys that a filter supports: those whose equal values have the same hash here and in the evaluator.

use pg_scan::bloom::KeyHash;
use pg_scan::program::{ColumnIndex, Expression};
use pg_scan::value::Type;

use crate::binding;
use crate::binding::pg_sys::{self, Datum};
use crate::query::translate;

// Declared without the binding's error guard, because it runs for each row.
unsafe extern "C-unwind" {
    fn pg_detoast_datum_packed(datum: *mut pg_sys::varlena) -> *mut pg_sys::varlena;
}

const UUID_BYTES: usize = 16;

/// One equality of a hash join.
#[derive(Clone, Copy, PartialEq)]
pub struct Key {
    /// Its position among the join's hash clauses.
    pub position: usize,
    outer: Type,
    inner: Inner,
}

/// How the inner operand is hashed.
#[derive(Clone, Copy, PartialEq)]
enum Inner {
    Int2,
    Int4,
    Int8,
    Uuid,
    Text,
    PaddedText,
}

impl Key {
    /// The key of a hash clause, whose left operand is the outer one (`get_switched_clauses`). All these functions are strict.
    pub fn of(position: usize, clause: &pg_sys::OpExpr) -> Option<Key> {
        let (outer, inner) = match clause.opfuncid.to_u32() {
            pg_sys::F_INT2EQ => (Type::Int2, Inner::Int2),
            pg_sys::F_INT24EQ => (Type::Int2, Inner::Int4),
            pg_sys::F_INT28EQ => (Type::Int2, Inner::Int8),
            pg_sys::F_INT42EQ => (Type::Int4, Inner::Int2),
            pg_sys::F_INT4EQ => (Type::Int4, Inner::Int4),
            pg_sys::F_INT48EQ => (Type::Int4, Inner::Int8),
            pg_sys::F_INT82EQ => (Type::Int8, Inner::Int2),
            pg_sys::F_INT84EQ => (Type::Int8, Inner::Int4),
            pg_sys::F_INT8EQ => (Type::Int8, Inner::Int8),
            pg_sys::F_DATE_EQ => (Type::Date, Inner::Int4),
            pg_sys::F_TIMESTAMP_EQ | pg_sys::F_TIMESTAMPTZ_EQ => (Type::Timestamp, Inner::Int8),
            pg_sys::F_UUID_EQ => (Type::Uuid, Inner::Uuid),
            pg_sys::F_TEXTEQ => (Type::Text, Inner::Text),
            pg_sys::F_BPCHAREQ => (Type::Text, Inner::PaddedText),
            _ => return None,
        };
        // SAFETY: the executor runs in a transaction, so the catalogs can be read.
        let is_bytewise = outer != Type::Text || unsafe { translate::is_deterministic(clause.inputcollid) };
        is_bytewise.then_some(Key { position, outer, inner })
    }

    /// The outer operand for the evaluator, if it is an ordinary column of the operator's type.
    pub fn expression(self, column: &pg_sys::Var) -> Option<Expression> {
        // SAFETY: the executor runs in a transaction, so the catalogs can be read.
        if unsafe { translate::type_of(column.vartype) } != Some(self.outer) {
            return None;
        }
        let value = Expression::Column(ColumnIndex(u16::try_from(column.varattno - 1).ok()?), self.outer);
        Some(match self.inner {
            Inner::PaddedText => Expression::TrimPadding(Box::new(value)),
            _ => value,
        })
    }

    /// Adds the inner operand to a hash. Text is replaced by its detoasted form, so that the join need not fetch it again.
    ///
    /// # Safety
    /// `datum` must be a value of the inner operand, not NULL. An error passes over the caller's frame without unwinding it.
    pub unsafe fn hash_inner(self, hash: KeyHash, datum: &mut Datum) -> KeyHash {
        match self.inner {
            Inner::Int2 => hash.with_integer((datum.value() as i16).into()),
            Inner::Int4 => hash.with_integer((datum.value() as i32).into()),
            Inner::Int8 => hash.with_integer(datum.value() as i64),
            // SAFETY: a UUID is passed as a pointer to its bytes.
            Inner::Uuid => hash.with_bytes(unsafe { &*datum.cast_mut_ptr::<[u8; UUID_BYTES]>() }),
            Inner::Text | Inner::PaddedText => {
                // SAFETY: text is a varlena, and is neither compressed nor external once it is detoasted.
                let mut text = unsafe {
                    *datum = pg_detoast_datum_packed(datum.cast_mut_ptr()).into();
                    binding::varlena_to_byte_slice(datum.cast_mut_ptr())
                };
                while let (Inner::PaddedText, [rest @ .., b' ']) = (self.inner, text) {
                    text = rest;
                }
                hash.with_bytes(text)
            }
        }
    }
}
