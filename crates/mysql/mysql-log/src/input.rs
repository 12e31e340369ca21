//! The numbers and strings of a record.

/// Why bytes give no record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// More bytes may complete it.
    #[error("a record is incomplete")]
    Incomplete,
    /// Borealis cannot apply records with this type number.
    #[error("records of type {0} are not supported")]
    UnsupportedType(u8),
    /// No supported server writes such a record.
    #[error("{0}")]
    Malformed(&'static str),
}

pub(crate) type Decoded<T> = Result<T, DecodeError>;

/// The bytes that are left to decode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    pub(crate) fn bytes(&mut self, count: usize) -> Decoded<&'a [u8]> {
        self.0.split_off(..count).ok_or(DecodeError::Incomplete)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (array, rest) = self.0.split_first_chunk().ok_or(DecodeError::Incomplete)?;
        self.0 = rest;
        Ok(*array)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Decoded<u8> {
        self.array().map(u8::from_be_bytes)
    }

    /// An offset, a length or a count in two bytes.
    #[inline]
    pub(crate) fn short(&mut self) -> Decoded<usize> {
        self.array().map(u16::from_be_bytes).map(usize::from)
    }

    /// Bytes behind their length in two bytes.
    #[inline]
    pub(crate) fn string(&mut self) -> Decoded<&'a [u8]> {
        let length = self.short()?;
        self.bytes(length)
    }

    /// A number of 32 bits in one to five bytes. The leading ones of the first byte say how many follow, and whether the omitted bits are ones.
    #[inline]
    pub(crate) fn number(&mut self) -> Decoded<u32> {
        let first = self.u8()?;
        let (following_count, high) = match first.leading_ones() {
            0 => return Ok(first.into()),
            ones @ 1..=3 => (ones, u32::from(first & 0x7f >> ones)),
            4 if first == 0xf0 => (4, 0),
            ones @ 5..=7 => (ones - 4, u32::MAX << (7 - ones) | u32::from(first & 0x7f >> ones)),
            _ => return Err(DecodeError::Malformed("a number has an unknown encoding")),
        };
        let following = self.bytes(following_count as usize)?;
        Ok(following
            .iter()
            .fold(high, |number, byte| number << 8 | u32::from(*byte)))
    }

    /// A number of 64 bits: its high half as a [number](Input::number), and its low half in four bytes.
    #[inline]
    pub(crate) fn long(&mut self) -> Decoded<u64> {
        Ok(u64::from(self.number()?) << 32 | u64::from(u32::from_be_bytes(self.array()?)))
    }

    /// A number of 64 bits that is usually small: one [number](Input::number), or the byte 0xff and one for each half.
    pub(crate) fn counter(&mut self) -> Decoded<u64> {
        let Some(rest) = self.0.strip_prefix(&[0xff]) else {
            return self.number().map(u64::from);
        };
        self.0 = rest;
        Ok(u64::from(self.number()?) << 32 | u64::from(self.number()?))
    }

    /// The bytes that `decode` consumes.
    #[inline]
    pub(crate) fn span(&mut self, decode: impl FnOnce(&mut Input<'a>) -> Decoded<()>) -> Decoded<Input<'a>> {
        let before = self.0;
        decode(self)?;
        Ok(Input(&before[..before.len() - self.0.len()]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_are_decoded_and_their_prefixes_are_incomplete() {
        let cases: [(&[u8], u64); 10] = [
            (&[0x7f], 0x7f),
            (&[0xbf, 0xfe], 0x3ffe),
            (&[0xc1, 2, 3], 0x01_0203),
            (&[0xef, 2, 3, 4], 0x0f02_0304),
            (&[0xf0, 0x81, 2, 3, 4], 0x8102_0304),
            (&[0xf8, 1], 0xffff_fc01),
            (&[0xfb, 0xff], 0xffff_ffff),
            (&[0xfc, 1, 2], 0xfffe_0102),
            (&[0xfe, 1, 2, 3], 0xff01_0203),
            (&[0xff, 5, 0x81, 0], 0x5_0000_0100),
        ];
        for (bytes, number) in cases {
            let mut input = Input(bytes);
            assert_eq!((input.counter(), input), (Ok(number), Input(&[])));
            assert_eq!(Input(&bytes[..bytes.len() - 1]).counter(), Err(DecodeError::Incomplete));
        }
        assert!(matches!(Input(&[0xf1; 5]).number(), Err(DecodeError::Malformed(_))));
    }
}
