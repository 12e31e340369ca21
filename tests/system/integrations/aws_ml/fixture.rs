//! A cluster with the extensions, a few tables, and a server for all its models.

use anyhow::Result;
use harness::{Cluster, ModelServer, SOON, Session};
use serde_json::Value;

pub struct Fixture {
    pub session: Session,
    pub cluster: Cluster,
    pub server: ModelServer,
}

impl Fixture {
    pub fn new(cluster: Cluster) -> Result<Fixture> {
        let server = ModelServer::start()?;
        for (name, protocol) in [
            ("echo", "sagemaker"),
            ("sentiment", "comprehend"),
            ("titan", "bedrock"),
            ("vectors", "openai"),
        ] {
            cluster.borealis(&["model", "add", name, "--protocol", protocol, "--url", &server.url()])?;
        }
        cluster.borealis(&[
            "function",
            "add",
            "notify",
            "--region",
            "eu-west-1",
            "--url",
            &server.url(),
        ])?;
        let session = Session::open(cluster.url())?;
        session.sql(include_str!("fixture.sql"))?;
        Ok(Fixture {
            session,
            cluster,
            server,
        })
    }

    /// The inputs in each request since the last call.
    pub fn take_inputs(&self) -> Vec<Vec<String>> {
        let inputs = |body: &str| {
            let json: Value = serde_json::from_str(body).unwrap_or_default();
            match json.get("TextList").or(json.get("input")) {
                Some(Value::Array(texts)) => texts.iter().map(Value::to_string).collect(),
                Some(text) => vec![text.to_string()],
                None => body.lines().map(str::to_owned).collect(),
            }
        };
        self.server
            .take_requests()
            .iter()
            .map(|request| inputs(&request.body))
            .collect()
    }

    /// The number of inputs in each request that these statements send.
    pub fn sizes_of(&self, statements: &str) -> Result<Vec<usize>> {
        self.server.take_requests();
        self.session.sql(statements)?;
        Ok(self.take_inputs().iter().map(Vec::len).collect())
    }

    /// A session of the administrator in another database.
    pub fn session_in(&self, database: &str) -> Result<Session> {
        let (port, password) = (self.cluster.port(), self.cluster.password());
        Session::open(&format!(
            "host=127.0.0.1 port={port} user=postgres password={password} dbname={database}"
        ))
    }

    pub fn wait_until_hanging(&self, count: usize) -> Result<()> {
        let is_reached = |_: &Cluster| Ok(self.server.hanging_count() == count);
        self.cluster
            .wait_for("the hanging requests", SOON, is_reached)
            .map(drop)
    }
}

#[track_caller]
pub fn assert_refused(session: &Session, statements: &str, reason: &str) -> Result<()> {
    let refusal = session.refusal(statements)?;
    assert!(refusal.contains(reason), "{statements}: {refusal}");
    Ok(())
}
