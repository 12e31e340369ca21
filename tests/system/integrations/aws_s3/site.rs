//! A cluster with the table `t`, and a bucket whose prefix `sql/` it may read and write.

use anyhow::{Context, Result, ensure};
use harness::bucket::{self, Relay, SECRET, Server};
use harness::{Cluster, SOON, Session};

use crate::query::server::has_library;

pub const CSV: &str = "(format csv)";

pub struct Site {
    pub session: Session,
    pub relay: Relay,
    pub server: Server,
    pub cluster: Cluster,
}

impl Site {
    pub fn start() -> Result<Site> {
        let audit = has_library("pgaudit").then_some("shared_preload_libraries=pgaudit");
        let cluster = Cluster::up("aws-s3", audit.as_slice())?;
        let site = Site {
            session: Session::open(cluster.url())?,
            relay: Relay::default(),
            server: Server::start(&cluster.directory().join("s3-server"))?,
            cluster,
        };
        site.sql("CREATE EXTENSION aws_s3 CASCADE; CREATE TABLE t (id int PRIMARY KEY, name text)")?;
        site.server.wait_until_ready(&site.cluster)?;
        let endpoint = site.relay.start(&site.server)?;
        bucket::register(&site.cluster, &["s3://backups/sql", "--writable"], (&endpoint, SECRET))?;
        bucket::register(&site.cluster, &["s3://backups/sql/locked"], (&endpoint, "wrong"))?;
        site.put("two", b"1,a\n2,b\n")?;
        Ok(site)
    }

    pub fn sql(&self, statements: &str) -> Result<String> {
        self.session.sql(statements).with_context(|| statements.to_owned())
    }

    /// Checks a part of the error, which has its SQLSTATE, its context and its constraint.
    pub fn refuses(&self, statements: &str, expected: &str) -> Result<()> {
        let error = self
            .session
            .sql(statements)
            .err()
            .with_context(|| format!("not refused: {statements}"))?;
        let report = error.downcast_ref().and_then(tokio_postgres::Error::as_db_error);
        let report = report.with_context(|| format!("{statements}: {error:#}"))?;
        let [context, constraint] = [report.where_(), report.constraint()].map(Option::unwrap_or_default);
        let text = format!("{}: {}|{context}|{constraint}", report.code().code(), report.message());
        ensure!(text.contains(expected), "{statements}: no {expected:?} in {text}");
        Ok(())
    }

    /// Returns the rows of `t`, and deletes them.
    pub fn take_rows(&self) -> Result<String> {
        self.sql("WITH taken AS (DELETE FROM t RETURNING *) TABLE taken ORDER BY id")
    }

    pub fn put(&self, name: &str, content: &[u8]) -> Result<()> {
        self.server.put(&format!("sql/{name}"), content)
    }

    pub fn get(&self, name: &str) -> Result<Option<String>> {
        Ok(self
            .server
            .get(&format!("sql/{name}"))?
            .map(String::from_utf8)
            .transpose()?)
    }

    pub fn wait_for_request(&self, beginning: &str) -> Result<()> {
        self.cluster
            .wait_for(beginning, SOON, |_| Ok(self.relay.has_passed(beginning)))
            .map(drop)
    }
}

pub fn import(table: &str, columns: &str, options: &str, name: &str) -> String {
    format!(
        "SELECT aws_s3.table_import_from_s3($i${table}$i$, $i${columns}$i$, $i${options}$i$, 'backups', $i$sql/{name}$i$, 'eu-west-1')"
    )
}

pub fn export(query: &str, options: &str, name: &str) -> String {
    format!(
        "SELECT * FROM aws_s3.query_export_to_s3($e${query}$e$, 'backups', $e$sql/{name}$e$, options => $e${options}$e$)"
    )
}
