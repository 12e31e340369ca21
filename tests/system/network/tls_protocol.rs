//! Cancel requests over TLS, and unusual TLS records, are handled as stock PostgreSQL handles them.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{IpAddr, TcpStream};
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result};
use bytes::BytesMut;
use harness::wire::{self, TLS_1_2, Wire, encrypted, query};
use harness::{Cluster, SOON};
use pg_session::record::{APPLICATION_DATA, Content, HANDSHAKE, Number, Secrets, wanted_bytes};
use postgres_protocol::message::frontend;
use rustls::{ClientConnection, KeyLog};

#[derive(Debug, Default)]
struct LoggedSecrets(Mutex<HashMap<String, Vec<u8>>>);

impl KeyLog for LoggedSecrets {
    fn log(&self, label: &str, _: &[u8], secret: &[u8]) {
        self.0.lock().unwrap().insert(label.to_owned(), secret.to_vec());
    }
}

/// A client that makes its own records after the handshake.
struct RecordClient {
    stream: TcpStream,
    secrets: Secrets,
    sending: Number,
    receiving: Number,
}

impl RecordClient {
    /// Logs in without a password.
    fn open(url: &str) -> Result<RecordClient> {
        let ((config, trust), log) = (wire::settings(url)?, Arc::<LoggedSecrets>::default());
        let mut trust = Arc::unwrap_or_clone(trust.context("a URL with TLS")?);
        trust.key_log = log.clone();
        let (host, mut message) = (IpAddr::from([127, 0, 0, 1]), BytesMut::new());
        let mut stream = TcpStream::connect((host, config.get_ports()[0]))?;
        stream.set_read_timeout(Some(SOON))?;
        frontend::ssl_request(&mut message);
        stream.write_all(&message.split())?;
        stream.read_exact(&mut [0])?;
        let mut connection = ClientConnection::new(trust.into(), host.into())?;
        while connection.is_handshaking() || connection.wants_write() {
            connection.complete_io(&mut stream)?;
        }
        let suite = connection.negotiated_cipher_suite().context("a suite")?.suite();
        let log = log.0.lock().unwrap();
        let secrets = Secrets::new(
            suite.into(),
            &log["CLIENT_TRAFFIC_SECRET_0"],
            &log["SERVER_TRAFFIC_SECRET_0"],
        );
        let mut client = RecordClient {
            stream,
            secrets: secrets.context("TLS 1.3")?,
            sending: Number(0),
            receiving: Number(0),
        };
        frontend::startup_message([("user", "postgres")], &mut message)?;
        client.send(APPLICATION_DATA, &message)?;
        assert_eq!(client.outcome()?, "ready");
        Ok(client)
    }

    fn send(&mut self, kind: u8, content: &[u8]) -> Result<()> {
        let mut record = Vec::new();
        self.secrets
            .client_key()
            .encrypt(self.sending, kind, content, &mut record);
        self.sending = self.sending.next();
        Ok(self.stream.write_all(&record)?)
    }

    /// Reads up to `ReadyForQuery` or an alert.
    fn outcome(&mut self) -> Result<String> {
        loop {
            let mut record = vec![0; 5];
            self.stream.read_exact(&mut record)?;
            record.resize(wanted_bytes(&record).expect("a record"), 0);
            self.stream.read_exact(&mut record[5..])?;
            let content = self.secrets.server_key().open(self.receiving, &mut record);
            self.receiving = self.receiving.next();
            match content.expect("a valid record") {
                Content::Alert(alert) => return Ok(format!("alert {}", alert.0)),
                Content::Data([.., b'Z', 0, 0, 0, 5, _]) => return Ok("ready".to_owned()),
                Content::Data(_) => {}
                Content::Handshake(_) => self.receiving = self.receiving.updated().context("a next key")?,
            }
        }
    }
}

#[test]
fn cancel_requests_and_unusual_records_get_the_answers_of_stock_postgresql() -> Result<()> {
    let cluster = Cluster::up("tls-protocol", &["ssl=on"])?;
    let added = cluster.borealis(&["endpoint", "add", "both", "--except"])?;
    let status = cluster.status()?;
    let url = |value: &serde_json::Value| encrypted(value.as_str().expect(&added), cluster.directory());
    let endpoints = &status["endpoints"];
    // The custom endpoint alternates, so its cancel request arrives at the instance that does not have the session.
    for endpoint in [
        &endpoints["cluster"],
        &endpoints["reader"],
        &endpoints["custom"]["both"],
    ] {
        for version in ["", TLS_1_2] {
            let mut wire = Wire::open(&(url(endpoint) + version))?;
            wire.send(&query(
                "DO $$ BEGIN RAISE NOTICE 'begun'; PERFORM pg_sleep(600); END $$",
            ))?;
            assert_eq!(wire.hear()?, "N 00000");
            wire.cancel()?;
            assert_eq!(wire.answer()?, "E 57014, Z I", "{endpoint}{version}");
        }
    }

    std::fs::write(cluster.directory().join("pg_hba.conf"), "host all all all trust\n")?;
    cluster.borealis(&["reload"])?;
    // On an instance's own port, OpenSSL reads the records.
    let direct = &endpoints["instances"][cluster.writer()?["name"].as_str().context("a name")?];
    for url in [direct, &endpoints["cluster"]].map(url) {
        let long = query(&format!("{:16379}", "SELECT 1"));
        for (kind, content, expected) in [
            (APPLICATION_DATA, &long[..], "alert 22"),
            (HANDSHAKE, &[24, 0, 0, 1, 2], "alert 47"),
            (HANDSHAKE, &[1, 0, 0, 0], "alert 10"),
        ] {
            let mut client = RecordClient::open(&url)?;
            client.send(kind, content)?;
            assert_eq!(client.outcome()?, expected, "{url}");
        }
        let mut client = RecordClient::open(&url)?;
        client.send(HANDSHAKE, &[24, 0])?;
        client.send(HANDSHAKE, &[0, 1, 1])?;
        client.sending = client.sending.updated().context("a next key")?;
        client.send(APPLICATION_DATA, &query("SELECT 1"))?;
        assert_eq!(client.outcome()?, "ready");
        client.sending = client.sending.next();
        client.send(APPLICATION_DATA, &query("SELECT 1"))?;
        assert_eq!(client.outcome()?, "alert 20", "{url}");
    }
    Ok(())
}
