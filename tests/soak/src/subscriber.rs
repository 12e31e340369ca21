//! A stock PostgreSQL server that subscribes to the cluster's tables.

use std::io::Write;

use anyhow::Result;
use harness::hosts::Network;
use stock_postgresql::Server;

use crate::command;
use crate::database::Database;
use crate::journal::Journal;

/// Django migrates the subscriber too, so each server has its own rows in this table.
const UNPUBLISHED: &str = "public.django_migrations";

pub struct Subscriber {
    pub database: Database,
    publisher: Database,
    network: Network,
    journal: Journal,
    server: Server,
}

impl Subscriber {
    /// Copies the publisher's schema with `pg_dump`, subscribes, and waits for the initial copy of the rows.
    pub fn start(network: &Network, publisher: &Database, journal: &Journal) -> Result<Subscriber> {
        let server = Server::initdb(
            network.shared_folder().join("subscriber"),
            &[],
            "wal_retrieve_retry_interval = 500ms",
        );
        server.start();
        let subscriber = Subscriber {
            database: Database {
                url: format!("postgres://postgres@/postgres?host={}", server.data().display()),
            },
            publisher: publisher.clone(),
            network: network.clone(),
            journal: journal.clone(),
            server,
        };
        publisher.sql(
            "CREATE TABLE heartbeat AS SELECT 0::bigint AS number; ALTER TABLE heartbeat ADD PRIMARY KEY (number)",
        )?;
        subscriber.copy(&["--schema-only"])?;
        subscriber.copy(&["--data-only", "--table", UNPUBLISHED])?;
        let mut tables = publisher.tables()?;
        tables.retain(|table| table != UNPUBLISHED);
        publisher.sql(&format!("CREATE PUBLICATION soak FOR TABLE {}", tables.join(", ")))?;
        let (database, url) = (&subscriber.database, &publisher.url);
        database.sql(&format!("CREATE SUBSCRIPTION soak CONNECTION '{url}' PUBLICATION soak"))?;
        network.wait_for("the subscriber's initial copy", || {
            Ok(database.sql("SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel")? == "t")
        })?;
        Ok(subscriber)
    }

    fn copy(&self, options: &[&str]) -> Result<()> {
        let (file, mut dump) = (
            self.network.shared_folder().join("dump.sql"),
            command::postgresql("pg_dump"),
        );
        command::run(
            "pg_dump",
            dump.args(options).arg("--file").arg(&file).arg(&self.publisher.url),
        )?;
        command::run("loading the dump", self.database.psql().arg("--file").arg(&file)).map(drop)
    }

    /// Waits until it has everything that the publisher has committed so far.
    pub fn catch_up(&self) -> Result<()> {
        let number = self
            .publisher
            .sql("UPDATE heartbeat SET number = number + 1 RETURNING number")?;
        self.network
            .wait_for("the subscriber to catch up; see subscriber.log", || {
                Ok(self.database.sql("SELECT number FROM heartbeat")? == number)
            })
    }

    /// Requires that it equals the publisher, to which nothing else may write.
    pub fn compare(&self) -> Result<()> {
        self.catch_up()?;
        let (mut found, mut expected) = (self.database.checksums()?, self.publisher.checksums()?);
        found.0.remove(UNPUBLISHED);
        expected.0.remove(UNPUBLISHED);
        found.require_equal("the subscriber", &expected)
    }

    fn save_log(&self) -> Result<()> {
        Ok(self
            .journal
            .create_file("subscriber.log")?
            .write_all(self.server.log().as_bytes())?)
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        if let Err(error) = self.save_log() {
            eprintln!("save the subscriber's log: {error:#}");
        }
    }
}
