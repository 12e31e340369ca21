//! The macros and types in which the generated files are written.

use std::mem::MaybeUninit;

/// Fields that the library does not use. Unlike padding, they are copied with their struct.
pub type Gap<const BYTES: usize> = MaybeUninit<[u8; BYTES]>;

/// The last field of a struct whose allocation is longer than its type.
#[repr(transparent)]
#[derive(Clone, Copy)]
pub struct FlexibleArray<T>([T; 0]);

impl<T> FlexibleArray<T> {
    pub fn as_ptr(&self) -> *const T {
        self.0.as_ptr()
    }

    pub fn as_mut_ptr(&mut self) -> *mut T {
        self.0.as_mut_ptr()
    }

    /// # Safety
    /// The allocation must have this many elements.
    pub unsafe fn as_slice(&self, count: usize) -> &[T] {
        // SAFETY: see above.
        unsafe { std::slice::from_raw_parts(self.as_ptr(), count) }
    }

    /// # Safety
    /// As for [`FlexibleArray::as_slice`].
    pub unsafe fn as_mut_slice(&mut self, count: usize) -> &mut [T] {
        // SAFETY: see above.
        unsafe { std::slice::from_raw_parts_mut(self.as_mut_ptr(), count) }
    }
}

/// `MAKE_SQLSTATE` (elog.h): six bits for each character, starting at the lowest.
pub const fn sqlstate(characters: &[u8]) -> i32 {
    match characters {
        [] => 0,
        [first, rest @ ..] => (*first - b'0') as i32 | sqlstate(rest) << 6,
    }
}

/// A function of PostgreSQL whose errors become panics.
macro_rules! function {
    (fn $name:ident($($parameter:ident: $type:ty),*) $(-> $result:ty)?) => {
        #[inline(never)]
        pub unsafe fn $name($($parameter: $type),*) $(-> $result)? {
            unsafe extern "C-unwind" {
                fn $name($($parameter: $type),*) $(-> $result)?;
            }
            // SAFETY: the caller meets the function's conditions, and C's types have no destructors.
            unsafe { $crate::binding::pg_guard_ffi_boundary(move || $name($($parameter),*)) }
        }
    };
}

/// A struct or a union, with the offset of each field.
macro_rules! record {
    ($kind:ident $name:ident, align $alignment:literal, size $bytes:literal; $(pub $field:ident: $type:ty = $offset:literal,)*) => {
        #[derive(Clone, Copy)]
        #[repr(C, align($alignment))]
        pub $kind $name {
            $(pub $field: $type,)*
        }
        const _: () = assert!(true $(& (std::mem::offset_of!($name, $field) == $offset))*);
        impl Default for $name {
            fn default() -> Self {
                // SAFETY: zero is a value of every generated type. This compiles only if the size is right.
                unsafe { std::mem::transmute([0_u8; $bytes]) }
            }
        }
    };
}

/// Some values of an enumeration. Only a type that PostgreSQL never returns may be an `enum`.
macro_rules! values {
    (mod $name:ident: $type:ty; $($member:ident = $value:expr,)*) => {
        pub mod $name {
            pub type Type = $type;
            $(pub const $member: Type = $value;)*
        }
    };
    (struct $name:ident: $type:ty; $($member:ident = $value:expr,)*) => {
        #[repr(transparent)]
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub struct $name($type);
        impl $name {
            $(pub const $member: $name = $name($value);)*
        }
    };
    (enum $name:ident: $type:ident; $($member:ident = $value:expr,)*) => {
        #[repr($type)]
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum $name {
            $($member = $value,)*
        }
    };
}

pub(super) use {function, record, values};
