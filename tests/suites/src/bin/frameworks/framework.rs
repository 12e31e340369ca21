//! The two frameworks: their releases, their chunks of tests, and the databases and the command that a chunk needs.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::target::Engine;

/// GeoDjango needs another backend, and `runtests.py` itself leaves out the other two.
const DJANGO_OMITTED: [&str; 3] = ["gis_tests", "import_error_package", "test_runner_apps"];
/// These count Python's function calls and memory, or run a type checker.
const SQLALCHEMY_OMITTED: [&str; 2] = ["test/aaa_profiling", "test/typing"];
/// The end of the names of SQLAlchemy's files whose syntax is too new for Debian's Python.
const SQLALCHEMY_NEWER_SYNTAX: &str = "_py314.py";
/// SQLAlchemy's own selection of the tests that depend on the database.
const SQLALCHEMY_MARKERS: &str = "backend and not memory_intensive";
/// These cases name a host without a port, so they would connect to port 5432, which is not the server under test.
const SQLALCHEMY_KEYWORDS: &str = "not (test_multiple_host_real_connect and False)";

/// A framework whose tests run.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Framework {
    Sqlalchemy,
    Django,
}

/// A source distribution on PyPI.
pub struct Release {
    pub name: &'static str,
    pub version: &'static str,
    pub sha256: &'static str,
}

impl Framework {
    /// The release whose tests run.
    pub fn release(self) -> Release {
        match self {
            Framework::Sqlalchemy => Release {
                name: "SQLAlchemy",
                version: "2.1.11",
                sha256: "79243305a8c49248c7b133913920b325192efb249f4cda80b5402c0bcb817a51",
            },
            Framework::Django => Release {
                name: "Django",
                version: "5.2.20",
                sha256: "37a2895b4039ad388ffc8fb62603aba497b0c2fe884eb40ead3e8ad7a3ccad57",
            },
        }
    }

    /// A run of the whole suite fails if fewer tests pass.
    pub fn passed_count_min(self, engine: Engine) -> usize {
        match (self, engine) {
            (Framework::Sqlalchemy, Engine::Postgresql) => 15_000,
            (Framework::Sqlalchemy, Engine::Mysql) => 4_500,
            (Framework::Django, Engine::Postgresql) => 9_000,
            (Framework::Django, Engine::Mysql) => 8_500,
        }
    }

    /// The chunks in the source `tree` that the labels select, or all of them if there is no label.
    pub fn chunks(self, tree: &Path, labels: &[String]) -> Result<Vec<String>> {
        let mut chunks = match self {
            Framework::Sqlalchemy => test_files(tree, "test")?,
            Framework::Django => applications(&tree.join("tests"))?,
        };
        let selects = |label: &String, chunk: &String| Path::new(chunk).starts_with(label);
        for label in labels {
            ensure!(
                chunks.iter().any(|chunk| selects(label, chunk)),
                "{} has no tests with the label {label}; --help has examples",
                self.release().name
            );
        }
        chunks.retain(|chunk| labels.is_empty() || labels.iter().any(|label| selects(label, chunk)));
        chunks.sort();
        Ok(chunks)
    }

    /// The statements that precede each chunk, each with the database in which it runs. Django creates its test databases itself.
    pub fn preparation(self, engine: Engine) -> &'static [(&'static str, &'static str)] {
        match (self, engine) {
            (Framework::Sqlalchemy, Engine::Postgresql) => &[
                ("postgres", "DROP DATABASE IF EXISTS test WITH (FORCE)"),
                ("postgres", "CREATE DATABASE test"),
                (
                    "postgres",
                    "ALTER DATABASE test SET default_text_search_config = 'pg_catalog.english'",
                ),
                ("test", "CREATE SCHEMA test_schema; CREATE SCHEMA test_schema_2"),
                ("test", "CREATE EXTENSION hstore; CREATE EXTENSION citext"),
                // The tests name this collation, and the machine may not have its locale.
                ("test", r#"CREATE COLLATION IF NOT EXISTS "en_US" FROM "C""#),
            ],
            (Framework::Sqlalchemy, Engine::Mysql) => &[
                (
                    "mysql",
                    "DROP DATABASE IF EXISTS test; DROP DATABASE IF EXISTS test_schema",
                ),
                ("mysql", "CREATE DATABASE test; CREATE DATABASE test_schema"),
            ],
            (Framework::Django, _) => &[],
        }
    }

    /// The databases that the settings name, which must exist although the tests use others.
    pub fn databases(self) -> &'static [&'static str] {
        match self {
            Framework::Sqlalchemy => &[],
            Framework::Django => &["django_default", "django_other"],
        }
    }

    /// The arguments of Python that run a chunk of the source `tree`. `authority` is `USER:PASSWORD@HOST:PORT`.
    pub fn arguments(self, engine: Engine, authority: &str, tree: &Path, chunk: &str) -> Vec<String> {
        let in_tree = |path| tree.join(path).display().to_string();
        let url = match engine {
            Engine::Postgresql => format!("postgresql+psycopg://{authority}/test"),
            Engine::Mysql => format!("mysql+mysqldb://{authority}/test?charset=utf8mb4"),
        };
        let words: &[&[&str]] = match self {
            Framework::Sqlalchemy => &[
                &["-m", "pytest", &in_tree(chunk), "--dburi", &url, "--maxfail=0"],
                &["-p", "pytest_outcomes", "-p", "no:cacheprovider"],
                &["-m", SQLALCHEMY_MARKERS, "-k", SQLALCHEMY_KEYWORDS],
            ],
            Framework::Django => &[
                &[
                    &in_tree("tests/runtests.py"),
                    chunk,
                    "--settings=django_settings",
                    "--noinput",
                ],
                &["--parallel=1", "--verbosity=2", "--exclude-tag=selenium"],
            ],
        };
        words.concat().into_iter().map(str::to_owned).collect()
    }
}

/// Django's test applications.
fn applications(tests: &Path) -> Result<Vec<String>> {
    let mut names = names_in(tests)?;
    names.retain(|name| tests.join(name).join("__init__.py").exists() && !DJANGO_OMITTED.contains(&name.as_str()));
    Ok(names)
}

/// SQLAlchemy's test files below `folder`, relative to the tree.
fn test_files(tree: &Path, folder: &str) -> Result<Vec<String>> {
    let mut files = Vec::new();
    for name in names_in(&tree.join(folder))? {
        let path = format!("{folder}/{name}");
        if tree.join(&path).is_dir() && !SQLALCHEMY_OMITTED.contains(&path.as_str()) {
            files.extend(test_files(tree, &path)?);
        } else if name.starts_with("test_") && name.ends_with(".py") && !name.ends_with(SQLALCHEMY_NEWER_SYNTAX) {
            files.push(path);
        }
    }
    Ok(files)
}

fn names_in(folder: &Path) -> Result<Vec<String>> {
    let entries = std::fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))?;
    entries
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
        .collect()
}
