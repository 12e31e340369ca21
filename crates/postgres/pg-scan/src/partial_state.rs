//! Numbers and sums in the forms that PostgreSQL's `Finalize Aggregate` reads (PostgreSQL 15, `numeric.c`).
//!
//! Each function returns the contents of a varlena, without its header.

use bytes::BufMut;

use crate::numeric::{NEGATIVE, SHORT, SHORT_NEGATIVE, SHORT_SCALE_SHIFT};
use crate::value::Decimal;

const BASE: u128 = 10_000;
const BASE_DIGITS: u8 = 4;
const SHORT_SCALE_MAX: u8 = 0x3F;
const SHORT_WEIGHT_MASK: u16 = 0x7F;

/// A `numeric`, byte for byte as `make_result` builds it.
pub fn numeric(value: Decimal) -> Vec<u8> {
    let (weight, digits) = digits(value);
    let sign = |negative| if value.unscaled < 0 { negative } else { 0 };
    let scale = u16::from(value.scale);
    let header: &[u16] = if value.scale <= SHORT_SCALE_MAX {
        &[SHORT | sign(SHORT_NEGATIVE) | (scale << SHORT_SCALE_SHIFT) | (weight as u16 & SHORT_WEIGHT_MASK)]
    } else {
        &[sign(NEGATIVE) | scale, weight as u16]
    };
    header
        .iter()
        .chain(&digits)
        .flat_map(|word| word.to_le_bytes())
        .collect()
}

/// The state of `sum` and `avg` of `bigint` (`int8_avg_serialize`).
pub fn bigint_sum(count: u64, sum: Decimal) -> Vec<u8> {
    let (weight, digits) = digits(sum);
    let mut state = Vec::with_capacity(96);
    state.put_u64(count);
    state.put_u32(digits.len() as u32);
    state.put_i32(weight.into());
    state.put_u32(if sum.unscaled < 0 { NEGATIVE.into() } else { 0 });
    state.put_u32(sum.scale.into());
    digits.into_iter().for_each(|digit| state.put_u16(digit));
    state
}

/// The state of `sum` and `avg` of `numeric` (`numeric_avg_serialize`).
pub fn numeric_sum(count: u64, sum: Decimal) -> Vec<u8> {
    let mut state = bigint_sum(count, sum);
    // Only window functions use the largest scale and the number of inputs that have it.
    state.put_u32(sum.scale.into());
    state.put_u64(count);
    // No input was NaN, Infinity or -Infinity.
    state.put_bytes(0, 3 * size_of::<u64>());
    state
}

/// The weight of the first digit, and the digits in base 10,000 without leading and trailing zeros.
fn digits(value: Decimal) -> (i16, Vec<u16>) {
    let mut rest = value.unscaled.unsigned_abs();
    if rest == 0 {
        return (0, Vec::new());
    }
    // The last digit is split off first, because padding the whole number with zeros could overflow.
    let last_unit = 10u128.pow((value.scale % BASE_DIGITS).into());
    let mut digits = vec![(rest % last_unit * (BASE / last_unit)) as u16];
    let mut weight = -i16::from(value.scale / BASE_DIGITS) - 1;
    rest /= last_unit;
    while 0 < rest {
        digits.push((rest % BASE) as u16);
        rest /= BASE;
        weight += 1;
    }
    digits.reverse();
    while digits.last() == Some(&0) {
        digits.pop();
    }
    (weight, digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(unscaled: i128, scale: u8) -> Decimal {
        Decimal { unscaled, scale }
    }

    #[test]
    fn digits_are_aligned_with_the_decimal_point() {
        assert_eq!(digits(decimal(0, 3)), (0, vec![]));
        assert_eq!(digits(decimal(1_234_567, 2)), (1, vec![1, 2345, 6700]));
        assert_eq!(digits(decimal(100_000_000, 0)), (2, vec![1]));
        assert_eq!(digits(decimal(-5, 9)), (-3, vec![5000]));
        assert_eq!(
            digits(decimal(i128::MIN, 1)),
            (9, vec![17, 141, 1834, 6046, 9231, 7316, 8730, 3715, 8841, 572, 8000])
        );
    }

    #[test]
    fn a_numeric_is_decoded_to_the_same_value_and_scale() {
        for unscaled in [0, 1, -1, 9_999, 10_000, -120_000_034, 100_000_000_000_000] {
            for scale in 0..20 {
                let value = decimal(unscaled, scale);
                assert_eq!(crate::numeric::decode(&numeric(value)), Some(value));
            }
        }
    }

    #[test]
    fn only_a_large_scale_needs_the_long_header() {
        assert_eq!(numeric(decimal(-1, 4)), [0x7F, 0xA2, 1, 0]);
        assert_eq!(numeric(decimal(-1, 64)), [64, 0x40, 0xF0, 0xFF, 1, 0]);
    }
}
