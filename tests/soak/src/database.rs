//! A database behind a libpq URL, and the comparison of two of them.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::SOON;
use harness::hosts::{Host, Network};

use crate::command;

const TABLES: &str = "SELECT format('%I.%I', schemaname, tablename) FROM pg_tables \
                      WHERE schemaname NOT IN ('pg_catalog', 'information_schema')";

/// An endpoint of a cluster, or a stock server.
#[derive(Clone)]
pub struct Database {
    pub url: String,
}

/// The number of rows and their checksum, for each table.
pub struct Checksums(pub BTreeMap<String, String>);

impl Database {
    /// The endpoint that `borealis connection-string` names with these arguments. Clients verify its certificate.
    pub fn at(network: &Network, host: &Host, arguments: &str) -> Result<Database> {
        let authority = network.shared_folder().join(format!("{host:?}.crt"));
        if !authority.exists() {
            std::fs::copy(host.directory().join("tls/ca.crt"), &authority).context("copy the CA's certificate")?;
            std::fs::set_permissions(&authority, PermissionsExt::from_mode(0o644))?;
        }
        let url = command::borealis(host, &format!("connection-string {arguments}"))?;
        let separator = if url.contains('?') { '&' } else { '?' };
        Ok(Database {
            url: format!(
                "{url}{separator}sslmode=verify-full&sslrootcert={}",
                authority.display()
            ),
        })
    }

    /// `psql`, which stops at the first error and prints rows with `|` between their fields.
    pub fn psql(&self) -> Command {
        let mut psql = command::postgresql("psql");
        psql.args(["-XAtq", "-v", "ON_ERROR_STOP=1", &self.url])
            .env("PGTZ", "UTC");
        psql
    }

    /// Runs statements in one transaction, and returns their rows.
    pub fn sql(&self, statements: &str) -> Result<String> {
        self.sql_within(statements, SOON)
    }

    /// The same with another time limit.
    pub fn sql_within(&self, statements: &str, limit: Duration) -> Result<String> {
        command::run_within(
            &format!("`{statements:.120}`"),
            self.psql().args(["-c", statements]),
            limit,
        )
    }

    /// The tables of all users, with their schemas.
    pub fn tables(&self) -> Result<Vec<String>> {
        Ok(self.sql(TABLES)?.lines().map(str::to_owned).collect())
    }

    /// Reads all tables in one snapshot. The checksum does not depend on the order of the rows.
    pub fn checksums(&self) -> Result<Checksums> {
        let query = |table: &String| {
            format!("SELECT '{table}', count(*), sum(('x' || left(md5(t::text), 15))::bit(60)::bigint) FROM {table} t")
        };
        let rows = self.sql(&Vec::from_iter(self.tables()?.iter().map(query)).join(" UNION ALL "))?;
        let parse = |row: &str| {
            let (table, checksum) = row.split_once('|').with_context(|| format!("no checksum in {row:?}"))?;
            Ok((table.to_owned(), checksum.to_owned()))
        };
        rows.lines().map(parse).collect::<Result<_>>().map(Checksums)
    }
}

impl Checksums {
    /// Requires the same tables with the same rows. `what` names the database that `self` describes.
    pub fn require_equal(&self, what: &str, expected: &Checksums) -> Result<()> {
        ensure!(
            !expected.0.is_empty(),
            "{what} is compared with a database without tables"
        );
        let extra = self.0.keys().filter(|table| !expected.0.contains_key(*table));
        let differences = Vec::from_iter(expected.0.keys().chain(extra).filter_map(|table| {
            let (found, wanted) = (self.0.get(table), expected.0.get(table));
            (found != wanted).then(|| format!("{table} has {found:?} instead of {wanted:?}"))
        }));
        ensure!(
            differences.is_empty(),
            "{what} differs (rows|checksum): {}",
            differences.join("; ")
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::Checksums;

    #[test]
    fn a_changed_missing_or_additional_table_is_a_difference() {
        let of =
            |tables: &[(&str, &str)]| Checksums(tables.iter().map(|(a, b)| (a.to_string(), b.to_string())).collect());
        let expected = of(&[("a", "1|7")]);
        assert!(expected.require_equal("it", &expected).is_ok());
        for found in [of(&[("a", "1|8")]), of(&[]), of(&[("a", "1|7"), ("b", "0|")])] {
            assert!(found.require_equal("it", &expected).is_err());
        }
    }
}
