//! PostgreSQL's types, datums and table descriptions as the evaluator's.

use std::ptr::null_mut;

use pg_scan::config::{CONSTANTS_BYTES_MAX, LIST_ELEMENTS_MAX};
use pg_scan::program::Column;
use pg_scan::value::{Type, Value};

use crate::binding::FromDatum;
use crate::binding::pg_sys::{self, Datum, Oid};
use crate::version::tuples;

/// The evaluator's type for a type or a domain.
///
/// # Safety
/// A transaction must be open, and the type must exist.
pub unsafe fn type_of(type_oid: Oid) -> Option<Type> {
    // SAFETY: see above.
    of_base_type(type_oid).or_else(|| of_base_type(unsafe { pg_sys::getBaseType(type_oid) }))
}

pub fn of_base_type(type_oid: Oid) -> Option<Type> {
    Some(match type_oid {
        pg_sys::BOOLOID => Type::Bool,
        pg_sys::INT2OID => Type::Int2,
        pg_sys::INT4OID => Type::Int4,
        pg_sys::INT8OID => Type::Int8,
        pg_sys::FLOAT4OID => Type::Float4,
        pg_sys::FLOAT8OID => Type::Float8,
        pg_sys::NUMERICOID => Type::Numeric,
        pg_sys::DATEOID => Type::Date,
        pg_sys::TIMESTAMPOID | pg_sys::TIMESTAMPTZOID => Type::Timestamp,
        pg_sys::UUIDOID => Type::Uuid,
        pg_sys::TEXTOID | pg_sys::VARCHAROID | pg_sys::BPCHAROID => Type::Text,
        // An enum's value is the OID of its label.
        _ if is_enum(type_oid) => Type::Int4,
        _ => return None,
    })
}

pub fn is_enum(type_oid: Oid) -> bool {
    // SAFETY: types are looked up only in a transaction.
    pg_sys::FirstNormalObjectId <= type_oid.to_u32() && unsafe { pg_sys::type_is_enum(type_oid) }
}

/// The bytes of a varlena without its header. They are detoasted into the current memory context.
///
/// # Safety
/// The datum must be a varlena, and the result must outlive neither it nor that context.
pub unsafe fn contents<'a>(datum: Datum) -> &'a [u8] {
    // SAFETY: see above.
    unsafe { <&[u8]>::from_datum(datum, false) }.expect("the datum is not NULL")
}

/// A datum's value, if the evaluator can represent it.
///
/// # Safety
/// The datum must have this type. `None` stands for NULL.
pub unsafe fn value(datum: Option<Datum>, of: Type) -> Option<Value> {
    let Some(datum) = datum else { return Some(Value::Null) };
    // SAFETY: only called for varlenas.
    let contents = || Some(unsafe { contents(datum) }).filter(|bytes| bytes.len() <= CONSTANTS_BYTES_MAX);
    let bits = datum.value();
    Some(match of {
        Type::Bool => Value::Integer((bits != 0).into()),
        Type::Int2 => Value::Integer((bits as i16).into()),
        Type::Int4 | Type::Date => Value::Integer((bits as i32).into()),
        Type::Int8 | Type::Timestamp => Value::Integer(bits as i64),
        Type::Float4 => Value::Float(f32::from_bits(bits as u32).into()),
        Type::Float8 => Value::Float(f64::from_bits(bits as u64)),
        Type::Numeric => Value::Numeric(pg_scan::numeric::decode(contents()?)?),
        // SAFETY: the datum of a UUID points to its bytes.
        Type::Uuid => Value::Bytes(unsafe { *datum.cast_mut_ptr::<[u8; 16]>() }.to_vec()),
        Type::Text => Value::Bytes(contents()?.to_vec()),
    })
}

/// An array's elements, if the evaluator can represent them. For `IN`, a NULL array is the same as an array of one NULL.
///
/// # Safety
/// A transaction must be open, and the datum must be an array of this type.
pub unsafe fn elements(datum: Option<Datum>, of: Type) -> Option<Vec<Value>> {
    let Some(datum) = datum else {
        return Some(vec![Value::Null]);
    };
    // SAFETY: see above. The iterator and its datums are used while the detoasted array exists.
    unsafe {
        let iterator =
            pg_sys::array_create_iterator(pg_sys::pg_detoast_datum(datum.cast_mut_ptr()).cast(), 0, null_mut());
        let (mut values, mut bytes) = (Vec::new(), 0);
        let (mut element, mut is_null) = (Datum::null(), false);
        while pg_sys::array_iterate(iterator, &mut element, &mut is_null) {
            values.push(value((!is_null).then_some(element), of)?);
            if let Some(Value::Bytes(text)) = values.last() {
                bytes += text.len();
            }
            if LIST_ELEMENTS_MAX < values.len() || CONSTANTS_BYTES_MAX < bytes {
                return None;
            }
        }
        Some(values)
    }
}

/// How a table's columns are stored.
///
/// # Safety
/// The descriptor must be that of an open table.
pub unsafe fn columns(descriptor: pg_sys::TupleDesc) -> Vec<Column> {
    // SAFETY: a descriptor has `natts` attributes, and a missing value has the type of its attribute.
    unsafe {
        let missing = |attribute: &pg_sys::FormData_pg_attribute| {
            if !attribute.atthasmissing || attribute.attisdropped {
                return Some(Value::Null);
            }
            let mut is_null = false;
            let datum = pg_sys::getmissingattr(descriptor, attribute.attnum.into(), &mut is_null);
            let is_json = pg_sys::getBaseType(attribute.atttypid) == pg_sys::JSONBOID;
            value(
                (!is_null).then_some(datum),
                is_json.then_some(Type::Text).or(type_of(attribute.atttypid))?,
            )
        };
        let column = |attribute: &pg_sys::FormData_pg_attribute| Column {
            fixed_bytes: u16::try_from(attribute.attlen).ok(),
            alignment: match attribute.attalign as u8 {
                pg_sys::TYPALIGN_DOUBLE => 8,
                pg_sys::TYPALIGN_INT => 4,
                pg_sys::TYPALIGN_SHORT => 2,
                _ => 1,
            },
            missing: missing(attribute),
        };
        tuples::columns(descriptor).iter().map(column).collect()
    }
}
