//! Divides a server's data into parts, and computes their checksums with SQL.

use std::io;

use crate::replication::identifier;
use crate::server::{LocalSession, Row};

/// Their rows are outside InnoDB, or belong to one server.
const SYSTEM_DATABASES: [&str; 4] = ["information_schema", "mysql", "performance_schema", "sys"];
const PART_ROWS: usize = 2000;

/// An empty list stands for the names of the databases, and one name for those of its tables. The names of a database and a table
/// stand for its first rows, or for those after the primary key whose literals follow.
pub type Part = Vec<String>;

/// The part as messages name it. They do not show keys.
pub(super) fn name(part: &[String]) -> String {
    match part {
        [] => "the list of databases".to_owned(),
        [database] => format!("the list of tables of {}", identifier(database)),
        [database, table, ..] => format!("{}.{}", identifier(database), identifier(table)),
    }
}

/// Also adds the parts to which this one leads.
pub(super) fn checksum(session: &dyn LocalSession, part: &[String], following: &mut Vec<Part>) -> io::Result<u32> {
    let mut list = |statement: &str| {
        let mut names = session.query(statement)?;
        names.retain(|name| !part.is_empty() || !SYSTEM_DATABASES.contains(&name[0].as_str()));
        names.sort();
        following.extend(names.iter().map(|name| [part, name].concat()));
        io::Result::Ok(names)
    };
    let rows = match part {
        [] => list("SHOW DATABASES")?,
        [database] => list(&format!("SHOW TABLES FROM {}", identifier(database)))?,
        _ => describe_rows(session, part, following)?,
    };
    Ok(crc32c::crc32c(rows.concat().join("\0").as_bytes()))
}

/// Returns the table's definition, followed by the count and the checksum of the part's rows.
fn describe_rows(session: &dyn LocalSession, part: &[String], following: &mut Vec<Part>) -> io::Result<Vec<Row>> {
    let (table, after) = part.split_at(2);
    let [database_name, table_name] = [&table[0], &table[1]].map(|name| name.replace('\\', "\\\\").replace('\'', "''"));
    let catalog = |columns: &str, view: &str, rest: &str| {
        let rows = session.query(format!(
            "SELECT {columns} FROM information_schema.{view} WHERE table_schema = '{database_name}' AND table_name = '{table_name}' {rest}"
        ))?;
        // A table that cannot be opened causes only a warning.
        let is_complete = session.query("SELECT @@warning_count")? == [["0"]];
        is_complete
            .then_some(rows)
            .ok_or(io::Error::from(io::ErrorKind::ResourceBusy))
    };
    let kind = catalog("table_type, engine", "tables", "")?;
    let is_versioned = kind == [["SYSTEM VERSIONED", "InnoDB"]];
    if !is_versioned && kind != [["BASE TABLE", "InnoDB"]] {
        return Ok(kind);
    }
    let columns = catalog(
        "column_name, data_type, character_set_name, generation_expression <=> 'ROW END', collation_name, is_nullable",
        "columns",
        "AND extra NOT LIKE 'VIRTUAL%' ORDER BY ordinal_position",
    )?;
    let key = catalog(
        "column_name",
        "statistics",
        "AND index_name = 'PRIMARY' ORDER BY seq_in_index",
    )?;
    let key = Vec::from_iter(
        key.iter()
            .filter_map(|name| columns.iter().find(|column| column[0] == name[0])),
    );
    let key_names = Vec::from_iter(key.iter().map(|column| identifier(&column[0])));

    let history = if is_versioned { "FOR SYSTEM_TIME ALL" } else { "" };
    let index = if key.is_empty() { "" } else { "FORCE INDEX (PRIMARY)" };
    let start = if after.is_empty() {
        "TRUE".to_owned()
    } else {
        compare(&key_names, '>', after, "FALSE")
    };
    let mut range = format!("FROM {} {history} {index} WHERE {start}", name(table));
    if !key.is_empty() {
        let literals = Vec::from_iter(key.iter().map(|column| literal_of(column))).join(", ");
        let last = session.query(format!(
            "SELECT {literals} {range} ORDER BY {} LIMIT {PART_ROWS}, 1",
            key_names.join(", ")
        ))?;
        if let Some(last) = last.first().filter(|last| *last != after) {
            range += &format!(" AND {}", compare(&key_names, '<', last, "TRUE"));
            following.push([table, last].concat());
        }
    }
    let has_hidden_period = is_versioned && columns.iter().all(|column| column[3] == "0");
    let hidden = ["row_start", "row_end"].into_iter().filter(|_| has_hidden_period);
    let names = columns.iter().map(|column| column[0].as_str()).chain(hidden);
    let fields =
        Vec::from_iter(names.map(|name| format!("IFNULL(CRC32(CAST({} AS BINARY)), -1)", identifier(name)))).join(", ");
    let sums = session.query(format!("SELECT COUNT(*), SUM(CRC32(CONCAT_WS(',', {fields}))) {range}"))?;
    Ok([kind, columns, sums].concat())
}

/// An expression that gives a column's value as a literal.
fn literal_of(column: &Row) -> String {
    let (name, character_set) = (identifier(&column[0]), &column[2]);
    match column[1].as_str() {
        "date" | "time" | "datetime" | "timestamp" | "uuid" | "inet4" | "inet6" => format!("QUOTE(CONCAT({name}))"),
        kind if kind.ends_with("binary") || kind.ends_with("blob") => format!("CONCAT('x', QUOTE(HEX({name})))"),
        kind if kind.ends_with("char") || kind.ends_with("text") => {
            format!("CONCAT('_{character_set} x', QUOTE(HEX({name})))")
        }
        _ => format!("{name} + 0"),
    }
}

/// Compares a key with values. The optimizer would use no index for a comparison of rows.
fn compare(names: &[String], operator: char, values: &[String], if_equal: &str) -> String {
    names
        .iter()
        .zip(values)
        .rfold(if_equal.to_owned(), |rest, (name, value)| {
            format!("({name} {operator} {value} OR {name} = {value} AND {rest})")
        })
}
