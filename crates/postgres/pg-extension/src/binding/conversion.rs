//! Rust values as datums, and the arguments of SQL functions.

use std::ffi::{CStr, c_int};

use super::pg_sys::{self, Datum, FunctionCallInfo, Oid, pg_enc, varlena};

pub trait FromDatum: Sized {
    /// # Safety
    /// The datum must have the corresponding SQL type, and must outlive a result that borrows from it.
    unsafe fn read(datum: Datum) -> Self;

    /// # Safety
    /// As for [`FromDatum::read`], unless the value is NULL.
    unsafe fn from_datum(datum: Datum, is_null: bool) -> Option<Self> {
        // SAFETY: see above.
        (!is_null).then(|| unsafe { Self::read(datum) })
    }
}

pub trait IntoDatum {
    /// Allocates in the current memory context. `None` is NULL.
    fn into_datum(self) -> Option<Datum>;
}

macro_rules! by_value {
    ($($type:ty: $convert:expr,)*) => {$(
        impl FromDatum for $type {
            unsafe fn read(datum: Datum) -> $type {
                $convert(datum.value())
            }
        }

        impl IntoDatum for $type {
            fn into_datum(self) -> Option<Datum> {
                Some(self.into())
            }
        }
    )*};
}

by_value! {
    bool: |word| word != 0,
    i8: |word| word as i8,
    i32: |word| word as i32,
    i64: |word| word as i64,
    Oid: |word| Oid::from_u32(word as u32),
}

impl FromDatum for &CStr {
    unsafe fn read(datum: Datum) -> Self {
        // SAFETY: a `name` or a `cstring` ends with a NUL.
        unsafe { CStr::from_ptr(datum.cast_mut_ptr()) }
    }
}

/// A detoasted copy lives in the current memory context.
impl FromDatum for &[u8] {
    unsafe fn read(datum: Datum) -> Self {
        // SAFETY: the datum is a varlena.
        unsafe { varlena_to_byte_slice(pg_sys::pg_detoast_datum_packed(datum.cast_mut_ptr())) }
    }
}

impl FromDatum for Vec<u8> {
    unsafe fn read(datum: Datum) -> Self {
        // SAFETY: the datum is a varlena.
        unsafe { <&[u8]>::read(datum) }.to_vec()
    }
}

/// Raises an error for a text that would need a conversion to be UTF-8.
impl FromDatum for String {
    unsafe fn read(datum: Datum) -> Self {
        // SAFETY: the datum is a varlena, and the encoding is a plain variable.
        let (bytes, encoding) = unsafe { (Vec::read(datum), pg_sys::GetDatabaseEncoding() as pg_enc::Type) };
        match String::from_utf8(bytes) {
            Ok(text) if text.is_ascii() || matches!(encoding, pg_enc::PG_UTF8 | pg_enc::PG_SQL_ASCII) => text,
            _ => super::error!("borealis: the text is neither ASCII nor UTF-8"),
        }
    }
}

impl IntoDatum for f32 {
    fn into_datum(self) -> Option<Datum> {
        self.to_bits().cast_signed().into_datum()
    }
}

impl IntoDatum for f64 {
    fn into_datum(self) -> Option<Datum> {
        self.to_bits().cast_signed().into_datum()
    }
}

impl IntoDatum for &str {
    fn into_datum(self) -> Option<Datum> {
        let bytes = c_int::try_from(self.len()).expect("the library's texts are short");
        // SAFETY: PostgreSQL copies this many bytes.
        Some(unsafe { pg_sys::cstring_to_text_with_len(self.as_ptr().cast(), bytes) }.into())
    }
}

impl IntoDatum for String {
    fn into_datum(self) -> Option<Datum> {
        self.as_str().into_datum()
    }
}

/// `VARDATA_ANY` and `VARSIZE_ANY_EXHDR` (varatt.h).
///
/// # Safety
/// The value must be neither compressed nor external, and must outlive the result.
pub unsafe fn varlena_to_byte_slice<'a>(value: *const varlena) -> &'a [u8] {
    let start = value.cast::<u8>();
    // SAFETY: the lowest bit tells a header of one byte from one of four. The length includes the header.
    unsafe {
        match *start & 1 {
            1 => &std::slice::from_raw_parts(start, usize::from(*start >> 1))[1..],
            _ => &std::slice::from_raw_parts(start, start.cast::<u32>().read_unaligned() as usize >> 2)[4..],
        }
    }
}

/// An argument, unless it is NULL.
///
/// # Safety
/// `call` must be a running call, and the argument must have the corresponding SQL type.
pub unsafe fn pg_getarg<T: FromDatum>(call: FunctionCallInfo, index: usize) -> Option<T> {
    // SAFETY: a call has as many arguments as it says.
    unsafe {
        let argument = (*call).args.as_slice((*call).nargs as usize)[index];
        T::from_datum(argument.value, argument.isnull)
    }
}

/// `PG_RETURN_NULL`.
///
/// # Safety
/// `call` must be a running call.
pub unsafe fn pg_return_null(call: FunctionCallInfo) -> Datum {
    // SAFETY: see above.
    unsafe { (*call).isnull = true };
    Datum::null()
}
