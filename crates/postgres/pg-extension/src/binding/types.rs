//! The integers of PostgreSQL that must not be confused with others.

use std::fmt;

/// A value of any SQL type: the value itself, or its address.
#[repr(transparent)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Datum(usize);

/// The identifier of a row in a system catalog.
#[repr(transparent)]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Debug)]
pub struct Oid(u32);

/// A transaction ID without its epoch. It wraps around, so it has no order.
#[repr(transparent)]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TransactionId(u32);

impl Datum {
    pub const fn null() -> Datum {
        Datum(0)
    }

    pub fn value(self) -> usize {
        self.0
    }

    pub fn cast_mut_ptr<T>(self) -> *mut T {
        std::ptr::with_exposed_provenance_mut(self.0)
    }
}

/// Signed integers are extended with their sign, as in `Int32GetDatum`.
macro_rules! datum_from {
    ($($type:ty),*) => {$(
        impl From<$type> for Datum {
            fn from(value: $type) -> Datum {
                Datum(value as usize)
            }
        }
    )*};
}

datum_from!(bool, i8, u8, i16, u16, i32, u32, i64, u64, usize);

impl<T> From<*const T> for Datum {
    fn from(pointer: *const T) -> Datum {
        Datum(pointer.expose_provenance())
    }
}

impl<T> From<*mut T> for Datum {
    fn from(pointer: *mut T) -> Datum {
        pointer.cast_const().into()
    }
}

impl From<Oid> for Datum {
    fn from(oid: Oid) -> Datum {
        oid.0.into()
    }
}

impl Oid {
    pub const INVALID: Oid = Oid(0);

    pub const fn from_u32(number: u32) -> Oid {
        Oid(number)
    }

    pub const fn to_u32(self) -> u32 {
        self.0
    }
}

impl From<u32> for Oid {
    fn from(number: u32) -> Oid {
        Oid(number)
    }
}

impl From<Oid> for u32 {
    fn from(oid: Oid) -> u32 {
        oid.0
    }
}

impl fmt::Display for Oid {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl TransactionId {
    pub const INVALID: TransactionId = TransactionId(0);

    pub const fn into_inner(self) -> u32 {
        self.0
    }
}

impl From<u32> for TransactionId {
    fn from(number: u32) -> TransactionId {
        TransactionId(number)
    }
}
