//! Numbers of one to five bytes: the leading ones of the first byte count those that follow, and each length begins where the
//! shorter one ends.

/// The least number of each length.
const FIRSTS: [u32; 5] = [0, 0x80, 0x4080, 0x20_4080, 0x1020_4080];

/// Takes a number from the front of `bytes`.
#[inline]
pub fn take(bytes: &mut &[u8]) -> Option<u32> {
    let (&first, rest) = bytes.split_first()?;
    if first < 0x80 {
        *bytes = rest;
        return Some(first.into());
    }
    let count = first.leading_ones() as usize;
    let least = *FIRSTS.get(count)?;
    let (following, rest) = rest.split_at_checked(count)?;
    let high = u64::from(first & (0x7f >> count));
    let value = following.iter().fold(high, |value, byte| value << 8 | u64::from(*byte));
    *bytes = rest;
    u32::try_from(value + u64::from(least)).ok()
}

/// Appends a number.
pub fn put(number: u32, out: &mut Vec<u8>) {
    let count = FIRSTS.iter().rposition(|first| *first <= number).unwrap_or(0);
    let bytes = u64::from(number - FIRSTS[count]).to_be_bytes();
    out.push(!(0xff >> count) | bytes[7 - count]);
    out.extend_from_slice(&bytes[8 - count..]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_length_begins_where_the_shorter_one_ends() {
        let cases: [(u32, &[u8]); 7] = [
            (0x7f, &[0x7f]),
            (0x80, &[0x80, 0]),
            (0x407f, &[0xbf, 0xff]),
            (0x4080, &[0xc0, 0, 0]),
            (0x20_4080, &[0xe0, 0, 0, 0]),
            (0x1020_4080, &[0xf0, 0, 0, 0, 0]),
            (u32::MAX, &[0xf0, 0xef, 0xdf, 0xbf, 0x7f]),
        ];
        for (number, mut bytes) in cases {
            let mut written = Vec::new();
            put(number, &mut written);
            assert_eq!(written, bytes);
            assert_eq!(take(&mut &bytes[..bytes.len() - 1]), None);
            assert_eq!((take(&mut bytes), bytes.len()), (Some(number), 0));
        }
        for mut bytes in [&[0xf0, 0xff, 0xff, 0xff, 0xff][..], &[0xf8, 0, 0, 0, 0, 0], &[0xff; 9]] {
            assert_eq!(take(&mut bytes), None);
        }
    }
}
