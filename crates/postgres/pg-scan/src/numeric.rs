//! Stored `numeric` values, and exact arithmetic on them (PostgreSQL 15, `numeric.c`).
//!
//! A stored value has a sign, a display scale, digits in base 10,000, and a weight, which is the first digit's exponent.

use std::cmp::Ordering;

use crate::config::SCALE_MAX;
use crate::datum::short_varlena_bytes;
use crate::page::Page;
use crate::value::Decimal;

const BASE: u64 = 10_000;
const FORMAT_MASK: u16 = 0xC000;
pub(crate) const NEGATIVE: u16 = 0x4000;
pub(crate) const SHORT: u16 = 0x8000;
const SPECIAL: u16 = 0xC000;
pub(crate) const SHORT_NEGATIVE: u16 = 0x2000;
const SHORT_SCALE_MASK: u16 = 0x1F80;
pub(crate) const SHORT_SCALE_SHIFT: u32 = 7;

static POWERS_OF_TEN: [i128; SCALE_MAX as usize + 1] = {
    let mut powers = [1; _];
    let mut exponent = 1;
    while exponent < powers.len() {
        powers[exponent] = 10 * powers[exponent - 1];
        exponent += 1;
    }
    powers
};

/// 2⁶³ divided by each power of ten, rounded up. Multiplying by it divides a multiple of that power below 2⁶³ exactly.
static RECIPROCALS: [u64; 16] = {
    let mut reciprocals = [0; _];
    let mut exponent = 0;
    while exponent < reciprocals.len() {
        reciprocals[exponent] = (1_u64 << 63).div_ceil(POWERS_OF_TEN[exponent] as u64);
        exponent += 1;
    }
    reciprocals
};

/// Decodes the bytes that follow the varlena header. `None` stands for NaN, an infinity, too many digits or damage.
pub fn decode(content: &[u8]) -> Option<Decimal> {
    let mut words = content.as_chunks().0.iter().map(|word| u16::from_le_bytes(*word));
    let header = words.next()?;
    let (is_negative, scale, weight) = match header & FORMAT_MASK {
        SPECIAL => return None,
        SHORT => (
            header & SHORT_NEGATIVE != 0,
            (header & SHORT_SCALE_MASK) >> SHORT_SCALE_SHIFT,
            short_weight(header),
        ),
        sign => (
            sign == NEGATIVE,
            header & !FORMAT_MASK,
            i32::from(words.next()?.cast_signed()),
        ),
    };
    let scale = u8::try_from(scale).ok().filter(|&scale| scale <= SCALE_MAX)?;
    let mut exponent = 4 * weight + i32::from(scale);
    let mut magnitude = 0_i128;
    for digit in words {
        let power = power_of_ten(u8::try_from(exponent.unsigned_abs()).ok()?)?;
        let term = if exponent < 0 {
            let divisor = u16::try_from(power)
                .ok()
                .filter(|&divisor| digit.is_multiple_of(divisor))?;
            i128::from(digit / divisor)
        } else {
            power.checked_mul(i128::from(digit))?
        };
        magnitude = magnitude.checked_add(term)?;
        exponent -= 4;
    }
    Some(Decimal {
        unscaled: if is_negative { -magnitude } else { magnitude },
        scale,
    })
}

/// The scale of the varlena with which `bytes` begin, if it has short headers and an accepted scale.
pub(crate) fn short_scale([first, header @ ..]: [u8; 3]) -> Option<u8> {
    let header = u16::from_le_bytes(header);
    let scale = ((header & SHORT_SCALE_MASK) >> SHORT_SCALE_SHIFT) as u8;
    (short_varlena_bytes(first).is_some() && header & FORMAT_MASK == SHORT && scale <= SCALE_MAX).then_some(scale)
}

/// The unscaled value of the varlena at this offset, without a loop or a division. It must have short headers,
/// this scale and at most four digits. Every other value needs [`decode`].
#[inline(always)]
pub(crate) fn decode_short(page: &Page, offset: usize, scale: u8) -> Option<i64> {
    const STORED_DIGITS: [u64; 5] = [0, 0xFFFF, 0xFFFF_FFFF, 0xFFFF_FFFF_FFFF, u64::MAX];
    const EVEN_DIGITS: u64 = 0x0000_FFFF_0000_FFFF;
    let bytes = page.get(offset..offset + 11)?;
    let header = u16::from_le_bytes(*bytes[1..].first_chunk()?);
    if header & (FORMAT_MASK | SHORT_SCALE_MASK) != SHORT | u16::from(scale) << SHORT_SCALE_SHIFT {
        return None;
    }
    // A one-byte varlena header is 7 plus 4 for each digit. The rotation turns every other byte into a large count.
    let digits_count = usize::from(bytes[0]).wrapping_sub(7).rotate_right(2);
    let digits = u64::from_le_bytes(*bytes.last_chunk()?) & STORED_DIGITS.get(digits_count)?;
    let pairs = (digits & EVEN_DIGITS) * BASE + (digits >> 16 & EVEN_DIGITS);
    let padded = (pairs & 0xFFFF_FFFF) * BASE * BASE + (pairs >> 32);
    // The four digits end in this many decimal zeros beyond the scale.
    let zeros_count = (12 - i32::from(scale) - 4 * short_weight(header)).cast_unsigned();
    let reciprocal = *RECIPROCALS.get(zeros_count as usize)?;
    let magnitude = ((u128::from(padded << 1) * u128::from(reciprocal)) >> 64) as i64;
    Some(if header & SHORT_NEGATIVE == 0 {
        magnitude
    } else {
        magnitude.wrapping_neg()
    })
}

impl Decimal {
    /// The digits at a scale that is at least its own.
    #[inline]
    pub(crate) fn unscaled_at(self, scale: u8) -> Option<i128> {
        if scale == self.scale || self.unscaled == 0 {
            return Some(self.unscaled);
        }
        self.unscaled.checked_mul(power_of_ten(scale.checked_sub(self.scale)?)?)
    }

    /// A sum has the larger scale (`add_var`).
    #[inline]
    pub(crate) fn plus(self, other: Decimal) -> Option<Decimal> {
        let scale = self.scale.max(other.scale);
        Some(Decimal {
            unscaled: self.unscaled_at(scale)?.checked_add(other.unscaled_at(scale)?)?,
            scale,
        })
    }

    /// Compares the numbers, so 1.0 equals 1.00.
    #[inline]
    pub(crate) fn compare(self, other: Decimal) -> Ordering {
        let scale = self.scale.max(other.scale);
        match (self.unscaled_at(scale), other.unscaled_at(scale)) {
            (Some(left), Some(right)) => left.cmp(&right),
            // The one that overflows has the larger magnitude.
            (None, _) => self.unscaled.cmp(&0),
            (_, None) => 0.cmp(&other.unscaled),
        }
    }

    /// The nearest integer, with halves away from zero (`round_var`). The digits must have at most 64 bits.
    #[inline]
    pub(crate) fn rounded(self) -> i128 {
        match power_of_ten(self.scale) {
            Some(1) => self.unscaled,
            Some(unit) => (self.unscaled + self.unscaled.signum() * (unit / 2)) / unit,
            None => 0,
        }
    }

    /// The digits at any scale, rounded down and rounded up. They saturate.
    pub(crate) fn floor_and_ceiling(self, scale: u8) -> (i128, i128) {
        if self.scale <= scale {
            let exact = self.unscaled_at(scale).unwrap_or(self.unscaled.signum() * i128::MAX);
            return (exact, exact);
        }
        match power_of_ten(self.scale - scale) {
            Some(divisor) => {
                let floor = self.unscaled.div_euclid(divisor);
                (floor, floor + i128::from(self.unscaled % divisor != 0))
            }
            None => (self.unscaled.signum().min(0), self.unscaled.signum().max(0)),
        }
    }
}

/// An integer that sorts as the float does in PostgreSQL: -0 equals 0, and all NaNs are equal and largest.
#[inline]
pub(crate) fn float_rank(bits: i64) -> i64 {
    match bits {
        _ if f64::from_bits(bits.cast_unsigned()).is_nan() => i64::MAX,
        ..0 => -(bits & i64::MAX),
        _ => bits,
    }
}

#[inline]
pub(crate) fn power_of_ten(exponent: u8) -> Option<i128> {
    POWERS_OF_TEN.get(usize::from(exponent)).copied()
}

/// Extends the sign of the lowest seven bits.
#[inline]
fn short_weight(header: u16) -> i32 {
    i32::from(header) << 25 >> 25
}
