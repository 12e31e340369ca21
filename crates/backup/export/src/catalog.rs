//! The databases, tables and columns that can be exported.

use anyhow::Result;

use crate::columns::{Column, Kind};

/// Every session begins with these statements. They give the same rows in the same order, whatever the server's settings are.
/// With this search path, no query calls a function or an operator that a user has defined.
/// The last statement returns no row, and changes a setting that exists only from PostgreSQL 17 on.
pub const SESSION_SETTINGS: &str = "SET search_path = pg_catalog; SET ROLE NONE; \
    SET statement_timeout = 0; SET synchronize_seqscans = off; SET max_parallel_workers_per_gather = 0; \
    SET client_encoding = 'UTF8'; SET DateStyle = 'ISO'; SET TimeZone = 'UTC'; SET extra_float_digits = 3; SET row_security = off; \
    SELECT 1 FROM current_setting('transaction_timeout', true) AS timeout \
    WHERE CASE WHEN timeout <> '0' THEN set_config('transaction_timeout', '0', false) IS NULL END";
const DATABASES: &str = "SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate ORDER BY 1";
/// The OID, schema, name and `FROM` item of each table. A partition is a table of its own.
const TABLES: &str = "SELECT pg_class.oid, nspname, relname, format('ONLY %I.%I', nspname, relname) \
    FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE relkind IN ('r', 'm') AND relispopulated AND relpersistence = 'p' AND nspname !~ '^(pg_|information_schema$)' ORDER BY 2, 3";
/// The name and type of each column. A domain is replaced by its base type.
const COLUMNS: &str = "SELECT attname, \
    CASE typtype WHEN 'd' THEN format_type(typbasetype, typtypmod) ELSE format_type(atttypid, atttypmod) END \
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE 0 < attnum AND NOT attisdropped";

/// Runs queries.
pub trait Sql {
    /// All fields of all rows, as text.
    fn fields(&self, database: &str, query: &str) -> Result<Vec<String>>;
}

/// A table, a partition or a materialized view.
pub struct Table {
    /// Its database.
    pub database: String,
    /// Its schema.
    pub schema: String,
    /// Its name.
    pub name: String,
    oid: String,
    /// Its `FROM` item.
    pub(crate) source: String,
}

/// The databases that accept connections, without templates.
pub fn databases(sql: &dyn Sql) -> Result<Vec<String>> {
    sql.fields("template1", DATABASES)
}

/// The permanent tables of a database, without the system catalogs.
pub fn tables(sql: &dyn Sql, database: &str) -> Result<Vec<Table>> {
    let table = |[oid, schema, name, source]: [String; 4]| Table {
        database: database.to_owned(),
        schema,
        name,
        oid,
        source,
    };
    let fields = sql.fields(database, TABLES)?;
    Ok(fields.as_chunks().0.iter().cloned().map(table).collect())
}

impl Table {
    /// Whether `name` is this table's, as `NAME` or `SCHEMA.NAME`.
    pub fn is_called(&self, name: &str) -> bool {
        self.name == name || format!("{}.{}", self.schema, self.name) == name
    }

    /// The name of one of its files: `DATABASE/SCHEMA-TABLE-NUMBER.EXTENSION`.
    pub fn file_name(&self, number: u32, extension: &str) -> String {
        let [database, schema, name] = [&self.database, &self.schema, &self.name].map(|part| escape(part));
        format!("{database}/{schema}-{name}-{number:05}.{extension}")
    }

    pub(crate) fn columns(&self, sql: &dyn Sql) -> Result<Vec<Column>> {
        let query = format!("{COLUMNS} AND attrelid = {} ORDER BY attnum", self.oid);
        let column = |[name, type_name]: &[String; 2]| Column {
            name: name.clone(),
            kind: Kind::of(type_name),
        };
        let fields = sql.fields(&self.database, &query)?;
        Ok(fields.as_chunks().0.iter().map(column).collect())
    }
}

/// Writes every byte other than a letter, a digit or `_` as a dot and two hexadecimal digits.
fn escape(name: &str) -> String {
    let escape = |byte: u8| match byte.is_ascii_alphanumeric() || byte == b'_' {
        true => char::from(byte).to_string(),
        false => format!(".{byte:02x}"),
    };
    name.bytes().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_its_folder() {
        assert_eq!(escape("../a-b_1"), ".2e.2e.2fa.2db_1");
    }
}
