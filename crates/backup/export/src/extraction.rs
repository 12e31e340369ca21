//! How one table is selected, and how its rows become files.

use std::io::BufRead;

use anyhow::Result;

use crate::catalog::{Sql, Table};
use crate::columns::{Column, Kind};
use crate::{csv, row_groups};

/// A file takes no further row once it has this many bytes, before any compression.
const FILE_BYTES: usize = 64 << 20;

/// The export of one table in one format.
pub struct Extraction {
    /// The `COPY` statement whose output [`Extraction::split`] reads.
    pub statement: String,
    /// A message for each column that is written as text, because Parquet's type lacks some of its values.
    pub warnings: Vec<String>,
    /// `None`: the files are CSV.
    parquet_columns: Option<Vec<Column>>,
}

impl Extraction {
    /// The table as CSV, with a header line in each file.
    pub fn csv(table: &Table) -> Extraction {
        Extraction {
            statement: format!("COPY (SELECT * FROM {}) TO STDOUT (FORMAT csv, HEADER)", table.source),
            warnings: Vec::new(),
            parquet_columns: None,
        }
    }

    /// The table as Parquet. This scans the table if a column may have values that its Parquet type lacks.
    pub fn parquet(sql: &dyn Sql, table: &Table) -> Result<Extraction> {
        let mut columns = table.columns(sql)?;
        // The aliases are short, because a statement is one argument of psql and has at most 128 KiB.
        let aliases: Vec<String> = (0..columns.len()).map(|index| format!("c{index}")).collect();
        let source = match aliases.is_empty() {
            true => table.source.clone(),
            false => format!("{} AS source({})", table.source, aliases.join(",")),
        };
        let count_misfits = |(index, alias): (usize, &String)| {
            let misfit = columns[index].kind.misfit(alias)?;
            Some((index, format!("count(*) FILTER (WHERE {misfit})")))
        };
        let (indexes, counts): (Vec<usize>, Vec<String>) = aliases.iter().enumerate().filter_map(count_misfits).unzip();
        let mut warnings = Vec::new();
        if !indexes.is_empty() {
            let counts = sql.fields(&table.database, &format!("SELECT {} FROM {source}", counts.join(",")))?;
            for (index, count) in indexes.into_iter().zip(counts).filter(|(_, count)| count != "0") {
                let name = format!("{}.{}.{}", table.schema, table.name, columns[index].name);
                warnings.push(format!(
                    "{name} is written as text: its Parquet type cannot represent {count} of its values"
                ));
                columns[index].kind = Kind::Text;
            }
        }
        let expression = |(column, alias): (&Column, &String)| column.kind.expression(alias);
        let selected: Vec<String> = columns.iter().zip(&aliases).map(expression).collect();
        Ok(Extraction {
            statement: format!(
                "COPY (SELECT {} FROM {source}) TO STDOUT (FORMAT binary)",
                selected.join(",")
            ),
            warnings,
            parquet_columns: Some(columns),
        })
    }

    /// Cuts the statement's output into files, passes all but the last to `put`, and returns the last.
    ///
    /// The caller writes the last file only if the statement has succeeded, because truncated CSV looks complete.
    pub fn split(&self, rows: impl BufRead, put: &mut dyn FnMut(Vec<u8>) -> Result<()>) -> Result<Vec<u8>> {
        match &self.parquet_columns {
            None => csv::split(rows, FILE_BYTES, put),
            Some(columns) => row_groups::split(rows, columns, FILE_BYTES, put),
        }
    }
}
