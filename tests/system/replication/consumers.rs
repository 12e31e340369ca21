//! A publisher under load with four consumers, whose rows are compared with its own. Rows have random keys, so a lost one never recurs.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::{SOON, Session, postgresql_bin};
use stock_postgresql::{Scratch, Server};

pub const INSERT: &str = "INSERT INTO t DEFAULT VALUES";
const TABLE: &str =
    "CREATE TABLE t (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), filler text DEFAULT repeat('x', 500))";
const PAUSE: Duration = Duration::from_millis(50);

type Keys = BTreeSet<String>;

pub struct Consumers {
    url: String,
    subscriber: Server,
    receiver_command: Command,
    receiver: Child,
    /// What the slot `polled` has returned. The slot `idle` is read only at the end.
    polled: Keys,
    /// The load ends when the sender is dropped.
    load: Option<(Sender<()>, JoinHandle<()>)>,
    scratch: Scratch,
}

impl Consumers {
    /// `pg_recvlogical` uses TLS 1.3, and the subscriber no TLS.
    pub fn start(url: &str) -> Result<Consumers> {
        let (publisher, scratch) = (Session::open(url)?, Scratch::new("consumers"));
        publisher.sql(&format!("{TABLE}; CREATE PUBLICATION p FOR TABLE t"))?;
        publisher.sql("CREATE TABLE indexed AS SELECT ARRAY[n] AS tags FROM generate_series(1, 20000) n")?;
        publisher.sql("SELECT pg_create_logical_replication_slot(name, 'test_decoding') FROM unnest('{polled,idle,streamed}'::name[]) name")?;
        // Each of these WAL records has 32 page images, which storage divides among their pages.
        publisher.sql("CREATE INDEX ON indexed USING gin (tags)")?;
        let with_mode = |mode: &str| format!("{}?sslmode={mode}", url.split('?').next().unwrap_or(url));
        let mut receiver_command = Command::new(Path::new(postgresql_bin()).join("pg_recvlogical"));
        receiver_command
            .args([
                "--start",
                "--slot=streamed",
                "--no-loop",
                "-s1",
                "-F1",
                "-d",
                &with_mode("require"),
                "-f",
            ])
            .arg(scratch.path("streamed"))
            .stderr(Stdio::null());
        let load = Some(start_load(url.to_owned()));
        let subscriber = Server::initdb(scratch.path("data"), &[], "wal_retrieve_retry_interval = 200ms");
        subscriber.start();
        subscriber.query(TABLE);
        subscriber.query(&format!(
            "CREATE SUBSCRIPTION subscribed CONNECTION '{}' PUBLICATION p",
            with_mode("disable")
        ));
        let mut consumers = Consumers {
            url: url.to_owned(),
            subscriber,
            receiver: receiver_command.spawn()?,
            receiver_command,
            polled: Keys::new(),
            load,
            scratch,
        };
        consumers.catch_up()?;
        Ok(consumers)
    }

    /// Leaves `polled` with a commit that it can decode only with a serialized snapshot, and one that needs rewrite mappings.
    pub fn write_difficult_commits(&mut self) -> Result<()> {
        let [main, first, second] = [
            Session::open(&self.url)?,
            Session::open(&self.url)?,
            Session::open(&self.url)?,
        ];
        first.sql(&format!("BEGIN; {INSERT}"))?;
        main.sql("CHECKPOINT")?;
        second.sql(&format!("BEGIN; {INSERT}"))?;
        first.sql("COMMIT")?;
        main.sql("CHECKPOINT")?;
        // Each call advances the restart position by one step.
        for _ in 0..2 {
            main.sql(INSERT)?;
            self.polled.extend(changes(&main, "polled")?);
        }
        second.sql("COMMIT")?;
        main.sql(&format!(
            "DROP TABLE IF EXISTS changed; CREATE TABLE changed (a int); INSERT INTO changed VALUES (1);
             ALTER TABLE changed ADD b text; INSERT INTO changed VALUES (2, 'b'); {INSERT}"
        ))?;
        main.sql("VACUUM FULL pg_class")?;
        main.sql("SELECT pg_switch_wal()").map(drop)
    }

    /// Waits until both streams have a new row.
    pub fn catch_up(&mut self) -> Result<()> {
        let (publisher, began) = (Session::open(&self.url)?, Instant::now());
        let last = publisher.sql(&format!("{INSERT} RETURNING id"))?;
        while !self.streams().iter().all(|keys| keys.contains(&last)) {
            ensure!(began.elapsed() < SOON, "no progress: {}", self.subscriber.log());
            if self.receiver.try_wait()?.is_some() {
                self.receiver = self.receiver_command.spawn()?;
            }
            thread::sleep(4 * PAUSE);
        }
        Ok(())
    }

    /// Requires that each consumer has exactly the publisher's rows.
    pub fn finish(mut self) -> Result<()> {
        if let Some((stop, load)) = self.load.take() {
            drop(stop);
            ensure!(load.join().is_ok());
        }
        self.catch_up()?;
        let publisher = Session::open(&self.url)?;
        let expected = Keys::from_iter(publisher.rows("SELECT id FROM t", "")?);
        let (polled, idle) = (
            &self.polled | &changes(&publisher, "polled")?,
            changes(&publisher, "idle")?,
        );
        let [subscribed, streamed] = self.streams();
        for (name, keys) in [
            ("subscribed", subscribed),
            ("streamed", streamed),
            ("polled", polled),
            ("idle", idle),
        ] {
            ensure!(
                keys == expected,
                "{name} lacks {:?}, and also has {:?}",
                &expected - &keys,
                &keys - &expected
            );
        }
        eprintln!("each consumer has the same {} rows", expected.len());
        Ok(())
    }

    fn streams(&self) -> [Keys; 2] {
        let subscribed = self.subscriber.query("SELECT id FROM t");
        // The file appears with the first stream.
        let streamed = std::fs::read_to_string(self.scratch.path("streamed")).unwrap_or_default();
        [subscribed.lines().map(str::to_owned).collect(), keys(&streamed)]
    }
}

impl Drop for Consumers {
    fn drop(&mut self) {
        drop(self.receiver.kill().and_then(|()| self.receiver.wait()));
    }
}

fn start_load(url: String) -> (Sender<()>, JoinHandle<()>) {
    let (stop, stopped) = mpsc::channel();
    let load = thread::spawn(move || {
        let mut session = None;
        while stopped.recv_timeout(PAUSE) == Err(RecvTimeoutError::Timeout) {
            // The test's faults make some of these fail.
            let open = session.or_else(|| Session::open(&url).ok());
            session = open.filter(|session| session.sql(INSERT).is_ok());
        }
    });
    (stop, load)
}

fn changes(publisher: &Session, slot: &str) -> Result<Keys> {
    Ok(keys(&publisher.sql(&format!(
        "SELECT data FROM pg_logical_slot_get_changes('{slot}', NULL, NULL)"
    ))?))
}

/// The keys in the output of `test_decoding`.
fn keys(output: &str) -> Keys {
    let rows = output.split("table public.t: INSERT: id[uuid]:'").skip(1);
    rows.filter_map(|row| Some(row.split_once('\'')?.0.to_owned()))
        .collect()
}
