//! Values as a fixed number of bytes, in which a server and the proxy exchange a conversation.
//!
//! Every offset is a constant, so writing a value costs about as much as copying it.

/// A value that takes [`Fixed::BYTES`] bytes. Both functions get at least so many.
pub trait Fixed: Copy {
    /// The size of every value.
    const BYTES: usize;
    /// Writes the value at the start of the bytes.
    fn put(self, bytes: &mut [u8]);
    /// `None` if [`Fixed::put`] has not written these bytes.
    fn get(bytes: &[u8]) -> Option<Self>;
}

/// Implements [`Fixed`] for a struct. The compiler checks that the list of fields is complete.
#[macro_export]
macro_rules! fixed_fields {
    ($name:ident { $($field:tt: $type:ty),* $(,)? }) => {
        impl $crate::fixed::Fixed for $name {
            const BYTES: usize = 0 $(+ <$type as $crate::fixed::Fixed>::BYTES)*;

            #[inline]
            fn put(self, mut bytes: &mut [u8]) {
                $($crate::fixed::put_next::<$type>(self.$field, &mut bytes);)*
            }

            #[inline]
            #[allow(clippy::init_numbered_fields, reason = "the macro also serves tuple structs")]
            fn get(mut bytes: &[u8]) -> Option<$name> {
                Some($name { $($field: $crate::fixed::get_next::<$type>(&mut bytes)?),* })
            }
        }
    };
}

/// Implements [`Fixed`] for an enum whose variants have one field at most.
#[macro_export]
macro_rules! fixed_variants {
    ($name:ident { $($tag:literal => $variant:ident $(($value:ident: $type:ty))?),* $(,)? }) => {
        impl $crate::fixed::Fixed for $name {
            const BYTES: usize = 1 $($(+ <$type as $crate::fixed::Fixed>::BYTES)?)*;

            #[inline]
            fn put(self, mut bytes: &mut [u8]) {
                match self {
                    $($name::$variant $(($value))? => {
                        $crate::fixed::put_next::<u8>($tag, &mut bytes);
                        $($crate::fixed::put_next($value, &mut bytes);)?
                    })*
                }
            }

            #[inline]
            fn get(mut bytes: &[u8]) -> Option<$name> {
                match $crate::fixed::get_next::<u8>(&mut bytes)? {
                    $($tag => Some($name::$variant $(($crate::fixed::get_next::<$type>(&mut bytes)?))?),)*
                    _ => None,
                }
            }
        }
    };
}

pub use {fixed_fields, fixed_variants};

/// Writes a value, and advances past it.
#[inline]
pub fn put_next<T: Fixed>(value: T, bytes: &mut &mut [u8]) {
    value.put(
        bytes
            .split_off_mut(..T::BYTES)
            .expect("the caller has room for all fields"),
    );
}

/// Reads a value, and advances past it.
#[inline]
pub fn get_next<T: Fixed>(bytes: &mut &[u8]) -> Option<T> {
    T::get(bytes.split_off(..T::BYTES)?)
}

macro_rules! numbers {
    ($($type:ty),*) => {$(
        impl Fixed for $type {
            const BYTES: usize = size_of::<$type>();

            #[inline]
            fn put(self, bytes: &mut [u8]) {
                bytes[..Self::BYTES].copy_from_slice(&self.to_le_bytes());
            }

            #[inline]
            fn get(bytes: &[u8]) -> Option<$type> {
                bytes.first_chunk().copied().map(<$type>::from_le_bytes)
            }
        }
    )*};
}

numbers!(u8, u16, u32, u64, usize);

impl Fixed for bool {
    const BYTES: usize = 1;

    #[inline]
    fn put(self, bytes: &mut [u8]) {
        bytes[0] = self.into();
    }

    #[inline]
    fn get(bytes: &[u8]) -> Option<bool> {
        [false, true].get(usize::from(bytes[0])).copied()
    }
}

impl<T: Fixed> Fixed for Option<T> {
    const BYTES: usize = 1 + T::BYTES;

    #[inline]
    fn put(self, mut bytes: &mut [u8]) {
        put_next(self.is_some(), &mut bytes);
        if let Some(value) = self {
            value.put(bytes);
        }
    }

    #[inline]
    fn get(mut bytes: &[u8]) -> Option<Option<T>> {
        match get_next(&mut bytes)? {
            true => T::get(bytes).map(Some),
            false => Some(None),
        }
    }
}

impl<T: Fixed + Default, const COUNT: usize> Fixed for [T; COUNT] {
    const BYTES: usize = COUNT * T::BYTES;

    #[inline]
    fn put(self, mut bytes: &mut [u8]) {
        self.into_iter().for_each(|value| put_next(value, &mut bytes));
    }

    #[inline]
    fn get(mut bytes: &[u8]) -> Option<[T; COUNT]> {
        let mut values = [T::default(); COUNT];
        for value in &mut values {
            *value = get_next(&mut bytes)?;
        }
        Some(values)
    }
}
