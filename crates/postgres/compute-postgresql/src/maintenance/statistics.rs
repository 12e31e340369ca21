//! Collects the planner's statistics in all databases, after an upgrade to another major version.

use std::io;
use std::thread::JoinHandle;

use pg_wal::Major;

use super::session::Session;
use crate::config::InstanceConfig;

/// It runs on a thread of its own, because it may take hours.
#[derive(Default)]
pub struct Analysis(Option<JoinHandle<io::Result<Vec<String>>>>);

impl Analysis {
    /// Starts the work unless it is running. Once it has ended, this returns a message for each database in which it has failed.
    pub fn poll(&mut self, config: &InstanceConfig) -> io::Result<Option<Vec<String>>> {
        if let Some(ended) = self.0.take_if(|thread| thread.is_finished()) {
            return ended.join().expect("the analysis does not panic").map(Some);
        }
        if self.0.is_none() {
            let config = config.clone();
            self.0 = Some(
                std::thread::Builder::new()
                    .name("analyze".to_owned())
                    .spawn(move || analyze_all(&config))?,
            );
        }
        Ok(None)
    }
}

fn analyze_all(config: &InstanceConfig) -> io::Result<Vec<String>> {
    // Rough statistics come first, as with `vacuumdb --analyze-in-stages`. From 18 on, `pg_upgrade` keeps better ones.
    let rough = (config.major < Major::V18).then_some("1");
    let mut failures = Vec::new();
    for target in rough.into_iter().chain(["DEFAULT"]) {
        failures.clear();
        let databases = Session::open(config)?
            .query("SELECT datname FROM pg_database WHERE datallowconn ORDER BY datistemplate")?;
        for [name] in databases {
            if let Err(error) = analyze(config, &name, target) {
                // If the server has ended, the caller begins again.
                Session::open(config)?;
                failures.push(format!("ANALYZE has failed in the database {name}: {error}"));
            }
        }
    }
    Ok(failures)
}

fn analyze(config: &InstanceConfig, database: &str, target: &str) -> io::Result<()> {
    let mut session = Session::open_in(config, database)?;
    if session.value("SELECT current_database()")? != database {
        return Err(io::Error::other("its name is too long for a maintenance session"));
    }
    session.execute(&format!(
        "SET default_statistics_target = {target}; SET lock_timeout = 0"
    ))?;
    session.execute("ANALYZE")
}
