//! The evaluator's keys and states as the datums of a `Partial Aggregate`, and back.

use pg_scan::groups::{Field, State};
use pg_scan::partial_state;
use pg_scan::value::{Decimal, Type};

use crate::binding::pg_sys::{self, Datum, Oid};
use crate::query::node::allocate;
use crate::query::translate;

/// The form of an aggregate's partial state (PostgreSQL 15, `pg_aggregate.dat`).
#[derive(Clone, Copy)]
pub enum StateForm {
    Count,
    /// A minimum, a maximum or a sum of floats.
    Plain(Type),
    /// The minimum or maximum of a `char(n)` with this type modifier, which was computed without the padding.
    Padded(i32),
    IntegerSum,
    IntegerAverage,
    BigintSum,
    NumericSum,
    FloatAverage,
}

/// A partial state in the current memory context, or `None` for NULL.
#[inline]
pub fn state(state: State<'_>, form: StateForm) -> Option<Datum> {
    Some(match (form, state) {
        (StateForm::Count, State::Count(count)) => count.into(),
        // All of these aggregates ignore a partial state that is NULL.
        (_, State::Sum(0, _) | State::FloatSum(0, _) | State::Extreme(Field::Null)) => return None,
        (StateForm::Plain(of), State::Extreme(field)) => return value(field, of),
        (StateForm::Plain(of), State::FloatSum(_, sum)) => {
            return value(Field::integer(sum.to_bits().cast_signed()), of);
        }
        (StateForm::Padded(modifier), State::Extreme(Field::Bytes(text))) => {
            let pad = pg_sys::F_BPCHAR_BPCHAR_INT4_BOOL.into();
            // SAFETY: the function takes a text, a type modifier, and whether the cast is explicit.
            unsafe { pg_sys::OidFunctionCall3Coll(pad, Oid::INVALID, varlena(text), modifier.into(), false.into()) }
        }
        // `int4_sum` and `int4_avg_accum` wrap around in the same way.
        (StateForm::IntegerSum, State::Sum(_, sum)) => (sum.unscaled as i64).into(),
        (StateForm::IntegerAverage, State::Sum(count, sum)) => array([count, sum.unscaled as u64], pg_sys::INT8OID),
        (StateForm::BigintSum, State::Sum(count, sum)) => varlena(&partial_state::bigint_sum(count, sum)),
        (StateForm::NumericSum, State::Sum(count, sum)) => varlena(&partial_state::numeric_sum(count, sum)),
        // The sum starts at zero, so it is never -0.
        // Only the variances read the third element. They could share this state, but a query that has one is not evaluated.
        (StateForm::FloatAverage, State::FloatSum(count, sum)) => {
            array([count as f64, 0.0 + sum, 0.0].map(f64::to_bits), pg_sys::FLOAT8OID)
        }
        _ => panic!("a partial state does not have the type of its aggregate"),
    })
}

/// A value in the current memory context, or `None` for NULL.
#[inline]
pub fn value(field: Field<'_>, of: Type) -> Option<Datum> {
    Some(match (field, of) {
        (Field::Null, _) => return None,
        (Field::Bytes(contents), Type::Text | Type::Numeric) => varlena(contents),
        (Field::Bytes(uuid), Type::Uuid) => allocate(<[u8; 16]>::try_from(uuid).expect("a UUID has 16 bytes")).into(),
        (Field::Bytes(_), _) | (_, Type::Text | Type::Uuid) => {
            panic!("a value does not have the type of its expression")
        }
        (Field::Number { bits, .. }, Type::Float4) => ((f64::from_bits(bits as u64) as f32).to_bits() as i32).into(),
        (Field::Number { bits, scale }, Type::Numeric) => {
            let unscaled = bits.into();
            varlena(&partial_state::numeric(Decimal { unscaled, scale }))
        }
        (Field::Number { bits, .. }, _) => bits.into(),
    })
}

/// The inverse of [`value`]. Any varlena may pass for a text, and any datum that is passed by value for a `bigint`.
///
/// # Safety
/// The datum must have this type. The result must outlive neither it nor the current memory context.
pub unsafe fn field<'a>(datum: Option<Datum>, of: Type) -> Field<'a> {
    let Some(datum) = datum else { return Field::Null };
    let bits = datum.value();
    // SAFETY: see above.
    unsafe {
        match of {
            Type::Text => Field::Bytes(translate::contents(datum)),
            Type::Numeric => Field::numeric(translate::contents(datum)),
            Type::Uuid => Field::Bytes(&*datum.cast_mut_ptr::<[u8; 16]>()),
            Type::Bool => Field::integer((bits != 0).into()),
            Type::Int2 => Field::integer((bits as i16).into()),
            Type::Int4 | Type::Date => Field::integer((bits as i32).into()),
            Type::Float4 => Field::integer(f64::from(f32::from_bits(bits as u32)).to_bits().cast_signed()),
            Type::Int8 | Type::Timestamp | Type::Float8 => Field::integer(bits as i64),
        }
    }
}

fn varlena(contents: &[u8]) -> Datum {
    // SAFETY: the function copies this many bytes, whatever they are.
    unsafe { pg_sys::cstring_to_text_with_len(contents.as_ptr().cast(), contents.len() as i32) }.into()
}

fn array<const COUNT: usize>(elements: [u64; COUNT], of: Oid) -> Datum {
    let mut elements = elements.map(Datum::from);
    // SAFETY: the elements have eight bytes, and are passed by value.
    unsafe {
        pg_sys::construct_array(
            elements.as_mut_ptr(),
            COUNT as i32,
            of,
            8,
            true,
            pg_sys::TYPALIGN_DOUBLE as _,
        )
    }
    .into()
}
