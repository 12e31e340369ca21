//! The engines, and the kinds of server on which a suite runs.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};
use clap::ValueEnum;
use test_support::MYSQL_VARIABLE;

/// A database engine.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Engine {
    Postgresql,
    Mysql,
}

/// A kind of server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// The engine on its own files.
    Stock,
    /// A cluster with the default settings, on which each session keeps its backend.
    Cluster,
    /// A cluster that gives each session another backend after every transaction.
    Pooled,
}

impl Engine {
    /// The clusters that are compared with the stock server. Only PostgreSQL has connection pooling.
    pub fn clusters(self) -> &'static [Side] {
        match self {
            Engine::Postgresql => &[Side::Cluster, Side::Pooled],
            Engine::Mysql => &[Side::Cluster],
        }
    }

    /// The name and the installed version, such as `PostgreSQL 18.1`.
    pub fn release(self) -> Result<String> {
        let (name, server) = match self {
            Engine::Postgresql => ("PostgreSQL", Path::new(stock_postgresql::bin()).join("postgres")),
            Engine::Mysql => ("MySQL", mysql_server()?.into()),
        };
        let text = stock_postgresql::run(Command::new(server).arg("--version"));
        let version = text.split_whitespace().find(|word| word.starts_with(char::is_numeric));
        Ok(format!(
            "{name} {}",
            version.with_context(|| format!("no version in {text:?}"))?
        ))
    }
}

impl Side {
    /// The word for it in tables and paths.
    pub fn name(self) -> &'static str {
        match self {
            Side::Stock => "stock",
            Side::Cluster => "cluster",
            Side::Pooled => "pooled",
        }
    }
}

/// The path of `mysqld`.
pub fn mysql_server() -> Result<String> {
    test_support::mysql_server().with_context(|| format!("name the folder of MySQL's programs in {MYSQL_VARIABLE}"))
}
