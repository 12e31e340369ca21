//! The evaluator's keys and states as the datums of a `Partial Aggregate`.

use pg_scan::outcome::State;
use pg_scan::partial_state;
use pg_scan::value::{Type, Value};

use crate::binding::pg_sys::{self, Datum, Oid};
use crate::query::node::allocate;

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
pub fn state(state: &State, form: StateForm) -> Option<Datum> {
    let count = state.count;
    match (form, &state.value) {
        (StateForm::Count, _) => Some(count.into()),
        // All of these aggregates ignore a partial state that is NULL.
        (_, Value::Null) => None,
        (StateForm::Plain(of), plain) => value(plain, of),
        (StateForm::Padded(modifier), Value::Bytes(text)) => {
            let pad = pg_sys::F_BPCHAR_BPCHAR_INT4_BOOL.into();
            // SAFETY: the function takes a text, a type modifier, and whether the cast is explicit.
            Some(unsafe {
                pg_sys::OidFunctionCall3Coll(pad, Oid::INVALID, varlena(text), modifier.into(), false.into())
            })
        }
        // `int4_sum` and `int4_avg_accum` wrap around in the same way.
        (StateForm::IntegerSum, Value::Numeric(sum)) => Some((sum.unscaled as i64).into()),
        (StateForm::IntegerAverage, Value::Numeric(sum)) => Some(array([count, sum.unscaled as u64], pg_sys::INT8OID)),
        (StateForm::BigintSum, Value::Numeric(sum)) => Some(varlena(&partial_state::bigint_sum(count, *sum))),
        (StateForm::NumericSum, Value::Numeric(sum)) => Some(varlena(&partial_state::numeric_sum(count, *sum))),
        // The sum starts at zero, so it is never -0.
        // Only the variances read the third element. They could share this state, but a query that has one is not evaluated.
        (StateForm::FloatAverage, Value::Float(sum)) => Some(array(
            [count as f64, 0.0 + sum, 0.0].map(f64::to_bits),
            pg_sys::FLOAT8OID,
        )),
        _ => panic!("a partial state does not have the type of its aggregate"),
    }
}

/// A value in the current memory context, or `None` for NULL.
pub fn value(value: &Value, of: Type) -> Option<Datum> {
    Some(match (value, of) {
        (Value::Null, _) => return None,
        (Value::Integer(integer), Type::Bool | Type::Int2 | Type::Int4 | Type::Int8 | Type::Date | Type::Timestamp) => {
            (*integer).into()
        }
        (Value::Float(float), Type::Float4) => ((*float as f32).to_bits() as i32).into(),
        (Value::Float(float), Type::Float8) => float.to_bits().into(),
        (Value::Numeric(decimal), Type::Numeric) => varlena(&partial_state::numeric(*decimal)),
        (Value::Bytes(text), Type::Text) => varlena(text),
        (Value::Bytes(uuid), Type::Uuid) => {
            allocate(<[u8; 16]>::try_from(uuid.as_slice()).expect("a UUID has 16 bytes")).into()
        }
        _ => panic!("a value does not have the type of its expression"),
    })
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
