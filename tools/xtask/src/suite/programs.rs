//! The test programs that Cargo builds.

use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;

use super::job::Job;
use crate::majors::Versions;
use crate::{build, steps};

/// A test program.
pub struct Program {
    /// The last component of `directory`.
    pub package: String,
    /// The name of an integration test; `lib`, `bin` or the like for unit tests.
    pub target: String,
    pub file: PathBuf,
    /// The package's directory, where Cargo runs its tests.
    pub directory: PathBuf,
}

impl Program {
    /// `None` if this message of Cargo announces no test program.
    fn of(message: &Value) -> Option<Program> {
        let target = (message["profile"]["test"] == true).then_some(&message["target"])?;
        let directory = Path::new(message["manifest_path"].as_str()?).parent()?;
        Some(Program {
            package: directory.file_name()?.to_str()?.to_owned(),
            target: match (target["kind"][0].as_str()?, target["name"].as_str()?) {
                ("test", name) => name.to_owned(),
                ("bin", name) => format!("bin-{name}"),
                _ => "lib".to_owned(),
            },
            file: message["executable"].as_str()?.into(),
            directory: directory.into(),
        })
    }

    /// The names of the tests that these options of the test framework select.
    pub fn tests(&self, options: &[&str]) -> Result<Vec<String>> {
        let listed = steps::output_of(steps::command(&self.file).arg("--list").args(options))?;
        let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
        Ok(names.map(str::to_owned).collect())
    }

    /// The job that runs exactly these tests.
    pub fn job(&self, name: &str, tests: &[String]) -> Job {
        Job {
            name: name.to_owned(),
            selection: format!("TEST={name}"),
            program: self.file.clone(),
            arguments: [&["--include-ignored".to_owned(), "--exact".to_owned()], tests].concat(),
            directory: self.directory.clone(),
            environment: Vec::new(),
        }
    }
}

/// Builds everything, and returns the test programs in the order of their packages.
pub fn build(versions: &Versions) -> Result<Vec<Program>> {
    let (variable, folders) = versions.build_variable();
    let artifacts = build::with_tests((variable, &folders))?;
    let mut programs = Vec::from_iter(artifacts.iter().filter_map(Program::of));
    programs.sort_by_key(|program| (program.directory.clone(), program.target.clone()));
    Ok(programs)
}
