//! `borealis snapshot export`: a snapshot's tables as CSV or Parquet files in a store. They are read from a cluster that is restored
//! for it, and removed afterwards: the writer does nothing for them.

mod columns;
mod row_groups;

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use object_store::{Location, Store};
use units::ByteCount;

use crate::command::done;
use crate::command::stores::AccessArguments;
use backup_service::{explain, random};
use cluster_config::layout::Layout;
use cluster_config::surface::order::{Order, Verb};
use columns::{Column, Kind};

/// A file takes no further row once it has so many bytes, before any compression.
const FILE_BYTES: usize = 64 << 20;
/// The same rows in the same order each time, whatever the snapshot's settings say: an export that broke off can be said again.
const SESSION: &str = "SET statement_timeout = 0; SET synchronize_seqscans = off; SET max_parallel_workers_per_gather = 0; \
    SET client_encoding = 'UTF8'; SET DateStyle = 'ISO'; SET TimeZone = 'UTC'; SET extra_float_digits = 3; SET row_security = off";
const DATABASES: &str = "SELECT datname FROM pg_database WHERE datallowconn AND NOT datistemplate ORDER BY 1";
/// Of each table its number, its schema, its name, and what it is selected from. A partition is a table of its own.
const TABLES: &str = "SELECT pg_class.oid, nspname, relname, format('ONLY %I.%I', nspname, relname) \
    FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace \
    WHERE relkind IN ('r', 'm') AND relispopulated AND relpersistence = 'p' AND nspname !~ '^(pg_|information_schema$)' ORDER BY 2, 3";
/// Of each column its name and its type; of a domain, the type that it is made of.
const COLUMNS: &str = "SELECT attname, \
    CASE typtype WHEN 'd' THEN format_type(typbasetype, typtypmod) ELSE format_type(atttypid, atttypmod) END \
    FROM pg_attribute JOIN pg_type t ON t.oid = atttypid WHERE 0 < attnum AND NOT attisdropped";

/// Arguments of `borealis snapshot export`.
#[derive(Args)]
pub struct ExportArguments {
    /// Which snapshot.
    name: String,
    /// Where the files go, as DATABASE/SCHEMA-TABLE-NUMBER.FORMAT.
    #[arg(long, value_name = "URL")]
    to: Location,
    /// What they are.
    #[arg(long, value_enum, default_value = "csv")]
    format: Format,
    /// Only this database; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    database: Vec<String>,
    /// Only this table, as NAME or SCHEMA.NAME; may be repeated [default: all]
    #[arg(long, value_name = "NAME")]
    table: Vec<String>,
    #[command(flatten)]
    access: AccessArguments,
}

#[derive(Clone, Copy, ValueEnum)]
enum Format {
    Csv,
    Parquet,
}

impl Format {
    fn extension(self) -> &'static str {
        match self {
            Format::Csv => "csv",
            Format::Parquet => "parquet",
        }
    }
}

struct Table {
    database: String,
    oid: String,
    schema: String,
    name: String,
    /// As SQL names it behind FROM.
    source: String,
}

impl Table {
    fn is_called(&self, name: &str) -> bool {
        self.name == name || format!("{}.{}", self.schema, self.name) == name
    }
}

/// Does it.
pub fn run(layout: &Layout, arguments: &ExportArguments) -> Result<()> {
    super::find(layout, &arguments.name)?;
    let (_, store) = arguments.access.open(layout, Some(&arguments.to))?;
    store.list("postgres").map_err(|error| explain(error.into()))?;
    let name = format!("export-{:08x}", random()? as u32);
    eprintln!("restoring the snapshot as the cluster {name}, which is removed afterwards");
    let mut restore = program(layout)?;
    restore.args(["restore", &name, "--snapshot", &arguments.name]);
    let status = restore.stdout(Stdio::null()).status().context("start the restore")?;
    let hint = "hint:  `borealis cluster list` shows what is left of it";
    ensure!(status.success(), "nothing is exported\n{hint}");
    let exported = export(&layout.named(&name)?, arguments, &*store);
    let give = |verb| done(&layout.home(), &Order::new(verb, &name));
    if let Err(error) = give(Verb::ClusterStop).and_then(|_| give(Verb::ClusterRemove)) {
        eprintln!("warning: the cluster {name} is left: {error:#}");
    }
    exported
}

/// This program, for that cluster.
fn program(layout: &Layout) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe().context("the program's own path")?);
    command.args(layout.arguments()).stdin(Stdio::null());
    Ok(command)
}

fn psql(layout: &Layout, database: &str, statement: &str) -> Result<Command> {
    let mut command = program(layout)?;
    command.args([
        "psql",
        "--",
        "-XqAtwz0",
        "-v",
        "ON_ERROR_STOP=1",
        "-c",
        SESSION,
        "-c",
        statement,
    ]);
    command.envs([("PGUSER", "postgres"), ("PGDATABASE", database)]);
    command.stdout(Stdio::piped()).stderr(Stdio::inherit());
    Ok(command)
}

/// All fields of all rows.
fn fields(layout: &Layout, database: &str, query: &str) -> Result<Vec<String>> {
    let output = psql(layout, database, query)?.output().context("start psql")?;
    let hint = "hint:  the snapshot's pg_hba.conf has to let the role postgres in from 127.0.0.1";
    ensure!(
        output.status.success(),
        "the database {database} cannot be read\n{hint}"
    );
    Ok(String::from_utf8(output.stdout)?
        .split_terminator('\0')
        .map(str::to_owned)
        .collect())
}

fn export(layout: &Layout, arguments: &ExportArguments, store: &dyn Store) -> Result<()> {
    let (all, hint) = (
        fields(layout, "template1", DATABASES)?,
        "hint:  names are as the catalog has them, without quotes",
    );
    for wanted in &arguments.database {
        ensure!(all.contains(wanted), "the snapshot has no database {wanted}\n{hint}");
    }
    let mut tables = Vec::new();
    for database in all
        .iter()
        .filter(|one| arguments.database.is_empty() || arguments.database.contains(one))
    {
        for [oid, schema, name, source] in fields(layout, database, TABLES)?.as_chunks().0.iter().cloned() {
            let database = database.clone();
            tables.push(Table {
                database,
                oid,
                schema,
                name,
                source,
            });
        }
    }
    for wanted in &arguments.table {
        ensure!(
            tables.iter().any(|table| table.is_called(wanted)),
            "the snapshot has no table {wanted}\n{hint}"
        );
    }
    tables.retain(|table| arguments.table.is_empty() || arguments.table.iter().any(|wanted| table.is_called(wanted)));
    for table in &tables {
        let bytes = export_table(layout, table, arguments.format, store)?;
        eprintln!(
            "{}: {}.{}, {}",
            table.database,
            table.schema,
            table.name,
            ByteCount(bytes)
        );
    }
    println!(
        "{} is in {} as {}; tables: {}",
        arguments.name,
        arguments.to,
        arguments.format.extension(),
        tables.len()
    );
    Ok(())
}

/// A table's columns in Parquet, and the statement that gives their values.
fn parquet_columns(layout: &Layout, table: &Table) -> Result<(Vec<Column>, String)> {
    let query = format!("{COLUMNS} AND attrelid = {} ORDER BY attnum", table.oid);
    let column = |[name, type_name]: &[String; 2]| Column {
        name: name.clone(),
        kind: Kind::of(type_name),
    };
    let described = fields(layout, &table.database, &query)?;
    let mut columns: Vec<Column> = described.as_chunks().0.iter().map(column).collect();
    // Short names: a statement is one argument of psql, and has at most 128 KiB.
    let aliases: Vec<String> = (0..columns.len()).map(|place| format!("c{place}")).collect();
    let source = match aliases.is_empty() {
        true => table.source.clone(),
        false => format!("{} AS source({})", table.source, aliases.join(",")),
    };
    let doubt = |(place, alias): (usize, &String)| {
        let misfit = columns[place].kind.misfit(alias)?;
        Some((place, format!("count(*) FILTER (WHERE {misfit})")))
    };
    let (places, counts): (Vec<usize>, Vec<String>) = aliases.iter().enumerate().filter_map(doubt).unzip();
    if !places.is_empty() {
        let counts = fields(
            layout,
            &table.database,
            &format!("SELECT {} FROM {source}", counts.join(",")),
        )?;
        for (place, count) in places.into_iter().zip(counts).filter(|(_, count)| count != "0") {
            let name = format!("{}.{}.{}", table.schema, table.name, columns[place].name);
            eprintln!("warning: {name} is written as text: its type in Parquet lacks {count} of its values");
            columns[place].kind = Kind::Text;
        }
    }
    let expression = |(column, alias): (&Column, &String)| column.kind.expression(alias);
    let selected = columns
        .iter()
        .zip(&aliases)
        .map(expression)
        .collect::<Vec<_>>()
        .join(",");
    let statement = format!("COPY (SELECT {selected} FROM {source}) TO STDOUT (FORMAT binary)");
    Ok((columns, statement))
}

/// The answer is the bytes of its files.
fn export_table(layout: &Layout, table: &Table, format: Format, store: &dyn Store) -> Result<u64> {
    let (columns, statement) = match format {
        Format::Csv => {
            let statement = format!("COPY (SELECT * FROM {}) TO STDOUT (FORMAT csv, HEADER)", table.source);
            (Vec::new(), statement)
        }
        Format::Parquet => parquet_columns(layout, table)?,
    };
    let mut psql = psql(layout, &table.database, &statement)?
        .spawn()
        .context("start psql")?;
    let (mut number, mut bytes) = (0, 0);
    let mut put = |file: Vec<u8>| {
        (number, bytes) = (number + 1, bytes + file.len() as u64);
        let name = format!(
            "{}/{}-{}-{number:05}.{}",
            plain(&table.database),
            plain(&table.schema),
            plain(&table.name),
            format.extension()
        );
        put(store, &name, file)
    };
    let rows = BufReader::new(psql.stdout.take().context("psql's output")?);
    let last = match format {
        Format::Csv => split(rows, FILE_BYTES, &mut put),
        Format::Parquet => row_groups::split(rows, &columns, FILE_BYTES, &mut put),
    };
    // Before the last file: it may end where psql broke off.
    let (status, last) = (psql.wait()?, last?);
    ensure!(
        status.success(),
        "{} cannot be read ({status})\nhint:  say it again",
        table.name
    );
    put(last).map(|()| bytes)
}

fn put(store: &dyn Store, name: &str, file: Vec<u8>) -> Result<()> {
    let is_there = archive::is_made(store, name, &file.into()).map_err(explain)?;
    ensure!(
        is_there,
        "the store has another {name} already\nhint:  name a prefix or a folder that is empty"
    );
    Ok(())
}

/// Cuts CSV into files of whole rows, each with the first row as its header. All but the last go to `put`.
fn split(mut rows: impl BufRead, file_bytes: usize, put: &mut dyn FnMut(Vec<u8>) -> Result<()>) -> Result<Vec<u8>> {
    let (mut file, mut header_bytes, mut is_quoted) = (Vec::new(), None, false);
    while !rows.fill_buf()?.is_empty() {
        if let Some(header_bytes) = header_bytes.filter(|bytes| !is_quoted && file_bytes.max(bytes + 1) <= file.len()) {
            let next = file[..header_bytes].to_vec();
            put(std::mem::replace(&mut file, next))?;
        }
        let start = file.len();
        rows.read_until(b'\n', &mut file)?;
        is_quoted ^= file[start..].iter().filter(|byte| **byte == b'"').count() % 2 == 1;
        header_bytes = header_bytes.or((!is_quoted).then_some(file.len()));
    }
    Ok(file)
}

/// A name as a part of a file's: other bytes than letters, digits and `_` are a dot and two digits of base 16 each.
fn plain(name: &str) -> String {
    let plain = |byte: u8| match byte.is_ascii_alphanumeric() || byte == b'_' {
        true => char::from(byte).to_string(),
        false => format!(".{byte:02x}"),
    };
    name.bytes().map(plain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_have_the_header_and_whole_rows() {
        let (rows, mut files) = ("a,\"b\nc\"\n1,\"x\n\"\"\ny\"\n2,z\n", Vec::new());
        let mut put = |file| {
            files.push(String::from_utf8(file)?);
            Ok(())
        };
        let last = split(rows.as_bytes(), 1, &mut put).expect("it is read");
        assert_eq!(files, ["a,\"b\nc\"\n1,\"x\n\"\"\ny\"\n"]);
        assert_eq!(last, b"a,\"b\nc\"\n2,z\n");
        assert_eq!(plain("../a-b_1"), ".2e.2e.2fa.2db_1");
    }
}
