//! Real models for the long tests and the benchmarks: a reference run of the embedding model, and llama.cpp's server.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::tpch::python_program;
use crate::{Cluster, Ports, SOON, checked};

/// The embedding of the column `body`, from the local model.
pub const EMBEDDING: &str = "aws_bedrock.invoke_model_get_embeddings('embeddings', 'application/json', 'embedding', \
                             json_build_object('inputText', body)::text)";

/// What Python's onnxruntime and Hugging Face's tokenizers have computed.
pub struct ReferenceRun {
    /// The time for all texts, without loading the model.
    pub seconds: f64,
    /// Each text's vector and number of tokens.
    pub embeddings: Vec<(Vec<f64>, u64)>,
}

/// llama.cpp's server with a small chat model. It stops when it is dropped.
pub struct ChatServer {
    process: Child,
    ports: Ports,
}

impl ReferenceRun {
    /// Embeds the table `texts (id, body)` with the weights that the cluster has pulled.
    pub fn of(cluster: &Cluster) -> Result<ReferenceRun> {
        let (models, texts) = (
            cluster.directory().join("models"),
            cluster.directory().join("texts.json"),
        );
        std::fs::write(&texts, cluster.sql("SELECT json_agg(body ORDER BY id) FROM texts")?)?;
        let output = checked(
            "the reference run",
            script("reference.py")?.args([models, texts]).output()?,
        )?;
        let (seconds, embeddings) = serde_json::from_str(&output)?;
        Ok(ReferenceRun { seconds, embeddings })
    }
}

impl ChatServer {
    /// Downloads the model into the cluster's directory, and waits until the server has loaded it.
    pub fn start(cluster: &Cluster) -> Result<ChatServer> {
        let (model, ports) = (cluster.directory().join("chat/model.gguf"), Ports::take());
        checked(
            "the model's conversion",
            script("write_chat_model.py")?.arg(&model).output()?,
        )?;
        let process = Command::new(crate::bucket::program("llama-server"))
            .args(["--host", "127.0.0.1", "--port", &ports.endpoint().to_string()])
            .args(["--threads", "1", "--ctx-size", "1024", "--model"])
            .arg(model)
            .stdin(Stdio::null())
            .spawn()
            .context("start llama-server")?;
        let mut server = ChatServer { process, ports };
        cluster.wait_for("llama-server is ready", SOON, |_| {
            ensure!(server.process.try_wait()?.is_none(), "llama-server has ended");
            Ok(server.health().is_ok_and(|status| status.ends_with(b"200")))
        })?;
        Ok(server)
    }

    /// Whether `make test-long` has installed the program, or it is on `PATH`.
    pub fn is_installed() -> bool {
        Command::new(crate::bucket::program("llama-server"))
            .arg("--version")
            .output()
            .is_ok()
    }

    /// The value for `--url`.
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.ports.endpoint())
    }

    fn health(&self) -> Result<Vec<u8>> {
        let mut stream = TcpStream::connect(("127.0.0.1", self.ports.endpoint()))?;
        stream.write_all(b"GET /health HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")?;
        let mut status = vec![0; "HTTP/1.1 200".len()];
        stream.read_exact(&mut status)?;
        Ok(status)
    }
}

impl Drop for ChatServer {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("end llama-server: {error}");
        }
    }
}

fn script(name: &str) -> Result<Command> {
    let mut command = python_program("python")?;
    command.arg(format!("{}/models/{name}", env!("CARGO_MANIFEST_DIR")));
    Ok(command)
}
