//! The arguments and results of SQL functions. Texts are in UTF-8, whatever the database's encoding is.

use std::ffi::{CStr, c_int};
use std::ptr::null_mut;

use crate::binding::PgSqlErrorCode;
use crate::binding::pg_sys::{self, Datum, FunctionCallInfo, Oid, TupleDesc};
use crate::server::errors;
use crate::version::tuples::columns;

pub const UTF8: c_int = pg_sys::pg_enc::PG_UTF8 as c_int;

/// The arguments of a call.
#[derive(Clone, Copy)]
pub struct Arguments(FunctionCallInfo);

impl Arguments {
    /// # Safety
    /// `call` must be the call of a function in the catalog, and must outlive the result.
    pub unsafe fn of(call: FunctionCallInfo) -> Arguments {
        Arguments(call)
    }

    pub fn count(&self) -> usize {
        // SAFETY: see `of`.
        unsafe { (*self.0).nargs as usize }
    }

    /// An argument, unless it is NULL or absent.
    pub fn datum(&self, index: usize) -> Option<Datum> {
        // SAFETY: a call has as many arguments as it says.
        let argument = unsafe { (*self.0).args.as_slice(self.count()) }.get(index)?;
        (!argument.isnull).then_some(argument.value)
    }

    /// The type of an argument. A fast-path call has no expression, so it has the declared type.
    pub fn type_of(&self, index: usize) -> Oid {
        // SAFETY: see `of`. The signature has as many types as PostgreSQL says.
        unsafe {
            let function = (*self.0).flinfo;
            let actual = pg_sys::get_fn_expr_argtype(function, index as c_int);
            if actual != Oid::INVALID {
                return actual;
            }
            let (mut types, mut count) = (null_mut(), 0);
            pg_sys::get_func_signature((*function).fn_oid, &raw mut types, &raw mut count);
            let declared = std::slice::from_raw_parts(types, count as usize).get(index);
            declared.copied().unwrap_or(Oid::INVALID)
        }
    }

    /// The text form of an argument of any type, unless it is NULL or absent.
    pub fn text(&self, index: usize) -> Option<String> {
        // SAFETY: the value has this type.
        self.datum(index)
            .map(|value| unsafe { format(self.type_of(index), value) })
    }

    /// The text forms of the first fields of a composite argument. All are `None` if the argument is NULL.
    pub fn fields<const COUNT: usize>(&self, index: usize) -> [Option<String>; COUNT] {
        let Some(value) = self.datum(index) else {
            return [const { None }; COUNT];
        };
        // SAFETY: the lookup raises an error unless the type is composite, and `GetAttributeByNum` gets only existing columns.
        unsafe {
            let columns = columns(pg_sys::lookup_rowtype_tupdesc_copy(self.type_of(index), -1));
            let row = pg_sys::pg_detoast_datum(value.cast_mut_ptr()).cast();
            std::array::from_fn(|position| {
                let (column, mut is_null) = (columns.get(position)?, false);
                let field = pg_sys::GetAttributeByNum(row, column.attnum, &raw mut is_null);
                (!is_null).then(|| format(column.atttypid, field))
            })
        }
    }

    /// The text forms of an array's elements. Any other argument counts as one element.
    pub fn elements(&self, index: usize) -> Vec<Option<String>> {
        // SAFETY: a value with an element type is an array, and `deconstruct_array` returns `count` values and flags.
        unsafe {
            let element = pg_sys::get_base_element_type(self.type_of(index));
            let Some(value) = self.datum(index).filter(|_| element != Oid::INVALID) else {
                return vec![self.text(index)];
            };
            let (mut length, mut is_by_value, mut alignment) = (0, false, 0);
            pg_sys::get_typlenbyvalalign(element, &raw mut length, &raw mut is_by_value, &raw mut alignment);
            let (mut values, mut nulls, mut count) = (null_mut(), null_mut(), 0);
            pg_sys::deconstruct_array(
                pg_sys::pg_detoast_datum(value.cast_mut_ptr()).cast(),
                element,
                length.into(),
                is_by_value,
                alignment,
                &raw mut values,
                &raw mut nulls,
                &raw mut count,
            );
            Vec::from_iter((0..count as usize).map(|at| (!*nulls.add(at)).then(|| format(element, *values.add(at)))))
        }
    }

    /// The result of a function with several `OUT` parameters, which must have the types of these values.
    pub fn row<const COUNT: usize>(&self, values: [Option<Datum>; COUNT]) -> Datum {
        let mut descriptor = null_mut();
        // SAFETY: see `of`. The descriptor is checked before it is used.
        unsafe {
            let class = pg_sys::get_call_result_type(self.0, null_mut(), &raw mut descriptor);
            assert_eq!(class, pg_sys::TypeFuncClass::TYPEFUNC_COMPOSITE);
            pg_sys::HeapTupleHeaderGetDatum((*tuple(pg_sys::BlessTupleDesc(descriptor), &values)).t_data)
        }
    }
}

/// Raises an error if the argument with this name is NULL.
pub fn required<T>(argument: Option<T>, name: &str) -> T {
    let code = PgSqlErrorCode::ERRCODE_NULL_VALUE_NOT_ALLOWED;
    argument.unwrap_or_else(|| errors::raise(code, format!("{name} must not be null"), ""))
}

/// A value of type `text` or `varchar`.
pub fn text_datum(text: &str) -> Datum {
    parse(pg_sys::TEXTOID, text)
}

/// The value of a type that has this text form. A NUL, or a character that the database's encoding lacks, raises an error.
pub fn parse(type_id: Oid, text: &str) -> Datum {
    let terminated = [text.as_bytes(), &[0]].concat();
    let length = c_int::try_from(text.len()).expect("the gateway's messages are bounded");
    let (mut function, mut parameter) = (Oid::INVALID, Oid::INVALID);
    // SAFETY: the conversion returns its argument or a new string, and either ends with a NUL.
    unsafe {
        let converted = pg_sys::pg_any_to_server(terminated.as_ptr().cast(), length, UTF8);
        pg_sys::getTypeInputInfo(type_id, &raw mut function, &raw mut parameter);
        pg_sys::OidInputFunctionCall(function, converted, parameter, -1)
    }
}

/// # Safety
/// The value must have this type.
unsafe fn format(type_id: Oid, value: Datum) -> String {
    let (mut function, mut is_varlena) = (Oid::INVALID, false);
    // SAFETY: see above. An output function returns a string of less than 1 GB, and the conversion validates its result.
    unsafe {
        pg_sys::getTypeOutputInfo(type_id, &raw mut function, &raw mut is_varlena);
        let text = pg_sys::OidOutputFunctionCall(function, value);
        let converted = pg_sys::pg_server_to_any(text, libc::strlen(text) as c_int, UTF8);
        CStr::from_ptr(converted).to_string_lossy().into_owned()
    }
}

/// # Safety
/// The values must have the types of the descriptor's columns.
pub unsafe fn tuple(descriptor: TupleDesc, values: &[Option<Datum>]) -> pg_sys::HeapTuple {
    let mut nulls = Vec::from_iter(values.iter().map(Option::is_none));
    let mut values = Vec::from_iter(values.iter().map(|value| value.unwrap_or(Datum::null())));
    // SAFETY: see above.
    unsafe {
        assert_eq!(columns(descriptor).len(), values.len());
        pg_sys::heap_form_tuple(descriptor, values.as_mut_ptr(), nulls.as_mut_ptr())
    }
}
