//! The main data of the records of tables and indexes, as named types.
//!
//! Each module has the operations of one resource manager, and says where each field stands in PostgreSQL 15. What finds the pages
//! that a record touches, and redo, read the fields by name. A number is that of a line pointer, from 1 on.

pub mod brin;
pub mod btree;
pub mod gin;
pub mod gist;
pub mod hash;
pub mod heap;

/// The main data ends before a field of its record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooShort;

/// Little-endian fields by their offsets.
#[derive(Clone, Copy)]
struct Data<'a>(&'a [u8]);

impl<'a> Data<'a> {
    #[inline]
    fn rest(self, at: usize) -> Result<&'a [u8], TooShort> {
        self.0.get(at..).ok_or(TooShort)
    }

    #[inline]
    fn array<const BYTES: usize>(self, at: usize) -> Result<&'a [u8; BYTES], TooShort> {
        self.rest(at)?.first_chunk().ok_or(TooShort)
    }

    #[inline]
    fn u8(self, at: usize) -> Result<u8, TooShort> {
        Ok(u8::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    fn u16(self, at: usize) -> Result<u16, TooShort> {
        Ok(u16::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    fn u32(self, at: usize) -> Result<u32, TooShort> {
        Ok(u32::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    fn i32(self, at: usize) -> Result<i32, TooShort> {
        Ok(i32::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    fn u64(self, at: usize) -> Result<u64, TooShort> {
        Ok(u64::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    fn f64(self, at: usize) -> Result<f64, TooShort> {
        Ok(f64::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    fn bool(self, at: usize) -> Result<bool, TooShort> {
        Ok(self.u8(at)? != 0)
    }

    /// One bit of a byte of flags, from the lowest on.
    #[inline]
    fn bit(self, at: usize, bit: u8) -> Result<bool, TooShort> {
        Ok(self.u8(at)? & 1 << bit != 0)
    }
}
