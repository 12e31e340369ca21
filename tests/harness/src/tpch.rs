//! The tables, data and 22 queries that a benchmark and a test derive from TPC-H.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::{checked, new_directory};

/// Creates the tables, in PostgreSQL and in DuckDB.
pub const CREATE_TABLES: &str = include_str!("../tpch/tables.sql");
/// Their names, from the smallest to the largest.
pub const TABLES: [&str; 8] = [
    "region", "nation", "supplier", "customer", "part", "partsupp", "orders", "lineitem",
];
/// How many queries there are.
pub const QUERIES_COUNT: u8 = 22;

const CREATE_INDEXES: &str = include_str!("../tpch/indexes.sql");
const QUERIES: &str = include_str!("../tpch/queries.sql");

/// One of the queries.
pub struct Query {
    /// Its number, from 1.
    pub number: u8,
    /// Its text.
    pub sql: String,
}

/// Generated CSV files, which are removed when this is dropped.
pub struct Dataset {
    directory: PathBuf,
    scale: f64,
}

impl Dataset {
    /// Runs `tpchgen-cli`. Scale 1 gives about 1 GB.
    pub fn generate(scale: f64) -> Result<Dataset> {
        let mut command = python_program("tpchgen-cli")?;
        let dataset = Dataset {
            directory: new_directory("tpch-data"),
            scale,
        };
        command.args(["csv", "--quiet", "--scale-factor", &scale.to_string(), "--output-dir"]);
        checked("tpchgen-cli", command.arg(&dataset.directory).output()?)?;
        Ok(dataset)
    }

    /// The `COPY` statement for each table.
    pub fn copy_statements(&self) -> [String; TABLES.len()] {
        TABLES.map(|table| {
            format!(
                "COPY {table} FROM '{}/{table}.csv' (FORMAT csv, HEADER)",
                self.directory.display()
            )
        })
    }

    /// Creates, fills, indexes and vacuums the tables. `psql` runs one command.
    pub fn load(&self, psql: impl Fn(&str) -> Result<String>) -> Result<()> {
        psql(CREATE_TABLES)?;
        for statement in self.copy_statements() {
            psql(&format!("\\{statement}"))?;
        }
        psql(CREATE_INDEXES)?;
        psql("VACUUM ANALYZE").map(drop)
    }

    /// All queries, in order.
    pub fn queries(&self) -> Vec<Query> {
        let text = QUERIES.trim_end().replace(":scale", &self.scale.to_string());
        let queries = text.split_terminator(';').zip(1..);
        let queries = Vec::from_iter(queries.map(|(sql, number)| Query {
            number,
            sql: sql.to_owned(),
        }));
        assert_eq!(queries.len(), usize::from(QUERIES_COUNT));
        queries
    }
}

impl Drop for Dataset {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.directory) {
            eprintln!("remove {}: {error}", self.directory.display());
        }
    }
}

/// A program of the checkout's Python environment. Benchmarks run at the top of the checkout, and tests below it.
pub fn python_program(name: &str) -> Result<Command> {
    let (current, path) = (
        std::env::current_dir()?,
        format!("{}/bin/{name}", test_support::PYTHON_ENVIRONMENT),
    );
    let program = current
        .ancestors()
        .map(|folder| folder.join(&path))
        .find(|program| program.exists());
    program
        .map(Command::new)
        .with_context(|| format!("{path} is missing; `make test-long` and `make bench ARGUMENTS=tpch` install it"))
}
