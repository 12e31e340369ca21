//! Reads the numbers in a record's data, which need not be aligned.

/// A record ends before one of its fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TooShort;

/// Numbers of 16 bits, one behind the other.
#[derive(Clone, Copy, Debug, Default)]
pub struct Numbers<'a>(&'a [[u8; 2]]);

impl<'a> Numbers<'a> {
    /// All that `bytes` has.
    #[inline]
    pub fn all(bytes: &'a [u8]) -> Numbers<'a> {
        Numbers(bytes.as_chunks().0)
    }

    /// Takes `count` of them off the head of `rest`.
    #[inline]
    pub fn take(rest: &mut &'a [u8], count: impl Into<usize>) -> Result<Numbers<'a>, TooShort> {
        take(rest, 2 * count.into()).map(Numbers::all)
    }

    /// One at a time.
    #[inline]
    pub fn iter(self) -> impl DoubleEndedIterator<Item = u16> + ExactSizeIterator + Clone + 'a {
        self.0.iter().copied().map(u16::from_le_bytes)
    }

    /// Two at a time.
    #[inline]
    pub fn pairs(self) -> impl Iterator<Item = [u16; 2]> + 'a {
        self.0.as_chunks().0.iter().map(|pair| pair.map(u16::from_le_bytes))
    }
}

/// Takes `count` bytes off the head of `rest`.
#[inline]
pub(crate) fn take<'a>(rest: &mut &'a [u8], count: usize) -> Result<&'a [u8], TooShort> {
    rest.split_off(..count).ok_or(TooShort)
}

#[inline]
pub(crate) fn take_u16(rest: &mut &[u8]) -> Result<u16, TooShort> {
    Data(take(rest, 2)?).u16(0)
}

/// Little-endian fields by their offsets.
#[derive(Clone, Copy)]
pub(crate) struct Data<'a>(pub(crate) &'a [u8]);

impl<'a> Data<'a> {
    #[inline]
    pub(crate) fn rest(self, at: usize) -> Result<&'a [u8], TooShort> {
        self.0.get(at..).ok_or(TooShort)
    }

    #[inline]
    pub(crate) fn array<const BYTES: usize>(self, at: usize) -> Result<&'a [u8; BYTES], TooShort> {
        self.rest(at)?.first_chunk().ok_or(TooShort)
    }

    #[inline]
    pub(crate) fn u8(self, at: usize) -> Result<u8, TooShort> {
        Ok(u8::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    pub(crate) fn u16(self, at: usize) -> Result<u16, TooShort> {
        Ok(u16::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    pub(crate) fn u32(self, at: usize) -> Result<u32, TooShort> {
        Ok(u32::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    pub(crate) fn i32(self, at: usize) -> Result<i32, TooShort> {
        Ok(i32::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    pub(crate) fn u64(self, at: usize) -> Result<u64, TooShort> {
        Ok(u64::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    pub(crate) fn f64(self, at: usize) -> Result<f64, TooShort> {
        Ok(f64::from_le_bytes(*self.array(at)?))
    }

    #[inline]
    pub(crate) fn bool(self, at: usize) -> Result<bool, TooShort> {
        Ok(self.u8(at)? != 0)
    }

    /// One bit of a byte of flags, from the lowest on.
    #[inline]
    pub(crate) fn bit(self, at: usize, bit: u8) -> Result<bool, TooShort> {
        Ok(self.u8(at)? & 1 << bit != 0)
    }
}
