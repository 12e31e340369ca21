//! The library's own SQL statements, run in the current transaction. Their errors unwind like any other.

use std::ffi::{CString, c_int};
use std::fmt;

use super::conversion::{FromDatum, IntoDatum};
use super::pg_sys::{self, Oid};

/// A connection to the Server Programming Interface.
pub struct Spi(());

/// A negative result of SPI (spi.h), which means that it was used wrongly.
#[derive(Debug)]
pub struct SpiError(c_int);

/// A type that a query can return. It owns its data.
pub trait Column: FromDatum {
    const TYPE: Oid;
}

impl Column for bool {
    const TYPE: Oid = pg_sys::BOOLOID;
}

impl Column for i64 {
    const TYPE: Oid = pg_sys::INT8OID;
}

impl Column for Oid {
    const TYPE: Oid = pg_sys::OIDOID;
}

impl Spi {
    /// Runs statements. Each is analyzed after the previous one has run.
    pub fn run(statements: &str) -> Result<(), SpiError> {
        Spi::execute(statements, &[]).map(Spi::finish)
    }

    /// The first value of [`Spi::column`].
    pub fn get_one<T: Column>(query: &str) -> Result<Option<T>, SpiError> {
        Ok(Spi::column(query, &[])?.into_iter().next())
    }

    /// The values in a query's first column that are not NULL. The parameters have the type `text`.
    pub fn column<T: Column>(query: &str, parameters: &[&str]) -> Result<Vec<T>, SpiError> {
        let connection = Spi::execute(query, parameters)?;
        // SAFETY: the rows live until the connection is finished, and their type is checked.
        let values = unsafe {
            let table = pg_sys::SPI_tuptable.as_ref().expect("a query returns rows");
            assert_eq!(pg_sys::SPI_gettypeid(table.tupdesc, 1), T::TYPE);
            Vec::from_iter((0..table.numvals as usize).filter_map(|row| {
                let mut is_null = false;
                let value = pg_sys::SPI_getbinval(*table.vals.add(row), table.tupdesc, 1, &raw mut is_null);
                T::from_datum(value, is_null)
            }))
        };
        connection.finish();
        Ok(values)
    }

    fn execute(statements: &str, parameters: &[&str]) -> Result<Spi, SpiError> {
        let text = CString::new(statements).expect("a statement contains no NUL");
        let mut types = vec![pg_sys::TEXTOID; parameters.len()];
        let mut values = Vec::from_iter(parameters.iter().filter_map(|text| text.into_datum()));
        let (count, no_nulls) = (values.len() as c_int, std::ptr::null());
        // SAFETY: there is a type for each value. After an error, the abort of the transaction closes the connection.
        let status = unsafe {
            pg_sys::SPI_connect();
            pg_sys::SPI_execute_with_args(
                text.as_ptr(),
                count,
                types.as_mut_ptr(),
                values.as_mut_ptr(),
                no_nulls,
                false,
                0,
            )
        };
        if status < 0 {
            Spi(()).finish();
            return Err(SpiError(status));
        }
        Ok(Spi(()))
    }

    fn finish(self) {
        // SAFETY: this is the innermost connection.
        unsafe { pg_sys::SPI_finish() };
    }
}

impl fmt::Display for SpiError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "SPI returned {}", self.0)
    }
}
