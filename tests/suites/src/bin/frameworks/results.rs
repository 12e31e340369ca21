//! The stored results of chunks.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::target::Side;

/// How a test has ended. `frameworks/outcomes.py` has the same list.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Skipped,
    Passed,
    /// The framework has declared that the test fails on this engine.
    ExpectedFailure,
    Failed,
}

/// The result of one test.
#[derive(Serialize, Deserialize)]
pub struct Test {
    pub outcome: Outcome,
    /// The traceback of a failure, or the reason for a skip.
    pub detail: String,
}

/// The result of one chunk on one server.
#[derive(Default, Serialize, Deserialize)]
pub struct Chunk {
    /// The tests by name.
    pub tests: BTreeMap<String, Test>,
    /// What went wrong outside the tests, such as a crash or a timeout.
    pub errors: Vec<String>,
    /// How often the proxy has attached a detached session to a backend.
    pub moves_count: u64,
    /// The checksum of the `borealis` program.
    pub build: String,
}

/// The results of one suite. Each chunk has a file with its result, and one with the output of its tests.
pub struct Results {
    pub folder: PathBuf,
}

impl Results {
    /// The file of a chunk with this extension.
    pub fn path(&self, side: Side, chunk: &str, extension: &str) -> PathBuf {
        let name = chunk.trim_end_matches(".py").replace('/', ".");
        self.folder.join(side.name()).join(format!("{name}.{extension}"))
    }

    /// The result of a chunk, if it has run.
    pub fn load(&self, side: Side, chunk: &str) -> Result<Option<Chunk>> {
        let file = self.path(side, chunk, "json");
        file.exists().then(|| read(&file)).transpose()
    }

    /// An interruption leaves either the whole result or none.
    pub fn store(&self, side: Side, chunk: &str, result: &Chunk) -> Result<()> {
        let (new, file) = (self.path(side, chunk, "new"), self.path(side, chunk, "json"));
        fs::write(&new, serde_json::to_vec_pretty(result)?)
            .and_then(|()| fs::rename(&new, &file))
            .with_context(|| format!("write {}", file.display()))
    }

    /// Makes the chunk run again.
    pub fn discard(&self, side: Side, chunk: &str) -> Result<()> {
        remove_if_present(&self.path(side, chunk, "json"))
    }
}

/// Reads a JSON file.
pub fn read<T: DeserializeOwned>(file: &Path) -> Result<T> {
    let context = || format!("read {}", file.display());
    serde_json::from_slice(&fs::read(file).with_context(context)?).with_context(context)
}

/// Removes a file that may not exist.
pub fn remove_if_present(file: &Path) -> Result<()> {
    if file.exists() {
        fs::remove_file(file).with_context(|| format!("remove {}", file.display()))?;
    }
    Ok(())
}
