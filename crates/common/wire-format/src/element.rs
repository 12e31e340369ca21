//! The elements of messages, and [`layout!`](crate::layout), which says once for both directions how they follow each other.

use bytes::Bytes;
use timeline::{Branch, Path};
use units::{EngineId, Epoch, GroupId, Lsn, PageKey, Position, SegmentId, SegmentKind, VolumeId, Zone};

use crate::codec::{CodecError, Reader, Writer};

/// A value with one form as bytes.
pub trait Element: Sized {
    /// Appends its bytes.
    fn write(&self, out: &mut Writer);

    /// The inverse. `of` names the element in an error.
    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError>;
}

/// Makes a type an [`Element`].
///
/// A struct is its fields in the order of the list; `if check` refuses a value that `check` does not accept. An enum is one byte
/// for the variant, then that variant's fields. `field with module` takes the module's `write` and `read` in place of those of the
/// field's type. A list that leaves out a field or a variant does not compile.
#[macro_export]
macro_rules! layout {
    (struct $type:ident { $($field:ident $(with $form:ident)?),* $(,)? } $(if $check:path)?) => {
        impl $crate::Element for $type {
            fn write(&self, out: &mut $crate::codec::Writer) {
                $($crate::layout!(@write $($form)?)(&self.$field, out);)*
            }

            fn read(input: &mut $crate::codec::Reader, _: &'static str) -> Result<Self, $crate::CodecError> {
                let value = Self { $($field: $crate::layout!(@read $($form)?)(input, stringify!($field))?),* };
                $(if !$check(&value) {
                    return Err($crate::CodecError::Malformed(stringify!($type)));
                })?
                Ok(value)
            }
        }
    };
    (enum $type:ident { $(
        $number:literal => $variant:ident
            $(($only:ident $(with $only_form:ident)?))?
            $({ $($field:ident $(with $form:ident)?),* })?
    ),* $(,)? }) => {
        impl $crate::Element for $type {
            fn write(&self, out: &mut $crate::codec::Writer) {
                match self {$(
                    Self::$variant $(($only))? $({ $($field),* })? => {
                        out.u8($number);
                        $($crate::layout!(@write $($only_form)?)($only, out);)?
                        $($($crate::layout!(@write $($form)?)($field, out);)*)?
                    }
                )*}
            }

            fn read(input: &mut $crate::codec::Reader, of: &'static str) -> Result<Self, $crate::CodecError> {
                match input.u8(of)? {
                    $($number => Ok(Self::$variant
                        $(($crate::layout!(@read $($only_form)?)(input, stringify!($only))?))?
                        $({ $($field: $crate::layout!(@read $($form)?)(input, stringify!($field))?),* })?
                    ),)*
                    _ => Err($crate::CodecError::Malformed(of)),
                }
            }
        }
    };
    (@$direction:ident) => { $crate::Element::$direction };
    (@$direction:ident $form:ident) => { $form::$direction };
}

/// Elements of one expression for each direction.
macro_rules! elements {
    (|$value:ident, $out:ident, $input:ident, $of:ident| $($type:ty: $write:expr, $read:expr;)*) => {$(
        impl Element for $type {
            fn write(&self, $out: &mut Writer) {
                let $value = self;
                $write
            }

            fn read($input: &mut Reader, $of: &'static str) -> Result<Self, CodecError> {
                $read
            }
        }
    )*};
}

elements! {
    |value, out, input, of|
    bool:      out.bool(*value),            input.bool(of);
    u32:       out.varint((*value).into()), input.u32(of);
    u64:       out.varint(*value),          input.varint(of);
    [u8; 32]:  out.raw(value),              input.array(of);
    Bytes:     out.bytes(value),            input.bytes(of);
    String:    out.bytes(value.as_bytes()), String::from_utf8(input.bytes(of)?.into()).or(Err(CodecError::Malformed(of)));
    Lsn:       out.lsn(*value),             input.lsn(of);
    Epoch:     out.epoch(*value),           input.epoch(of);
    Position:  out.position(*value),        input.position(of);
    PageKey:   out.page_key(*value),        input.page_key(of);
    GroupId:   value.raw().write(out),      input.u32(of).map(GroupId::from_raw);
    SegmentId: out.raw(&value.bytes()),     input.array(of).map(SegmentId::from_bytes);
    VolumeId:  out.raw(&value.bytes()),     input.array(of).map(VolumeId::from_bytes);
    Path:      out.list(value.branches(), Branch::write), Path::new(Vec::read(input, of)?).or(Err(CodecError::Malformed(of)));
}

layout! { struct Branch { epoch, parent } }
layout! { enum SegmentKind { 0 => Full, 1 => Tail } }
layout! { enum Zone { 0 => A, 1 => B, 2 => C } }

/// The lowest bit has the sign, so that a small magnitude takes few bytes.
impl Element for i64 {
    fn write(&self, out: &mut Writer) {
        out.varint((self << 1 ^ self >> 63).cast_unsigned());
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        input
            .varint(of)
            .map(|bits| (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
    }
}

impl Element for EngineId {
    fn write(&self, out: &mut Writer) {
        out.bytes(self.name().as_bytes());
        self.major_version().write(out);
        out.count(self.page_bytes());
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        EngineId::new(&String::read(input, of)?, input.u32(of)?, input.u32(of)?).ok_or(CodecError::Malformed(of))
    }
}

impl<T: Element> Element for Vec<T> {
    fn write(&self, out: &mut Writer) {
        out.list(self, T::write);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        input.list(of, |input| T::read(input, of))
    }
}

impl<A: Element, B: Element> Element for (A, B) {
    fn write(&self, out: &mut Writer) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        Ok((A::read(input, of)?, B::read(input, of)?))
    }
}

impl<T: Element> Element for Box<T> {
    fn write(&self, out: &mut Writer) {
        T::write(self, out);
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        T::read(input, of).map(Box::new)
    }
}

impl<T: Element> Element for Option<T> {
    fn write(&self, out: &mut Writer) {
        out.bool(self.is_some());
        self.iter().for_each(|value| value.write(out));
    }

    fn read(input: &mut Reader, of: &'static str) -> Result<Self, CodecError> {
        input.bool(of)?.then(|| T::read(input, of)).transpose()
    }
}
