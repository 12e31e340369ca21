//! The `mysqld` that a host uses, recorded in `DIR/config/mysql-programs.json`. The rules are those of PostgreSQL's [`super::folders`].

use std::path::{self, PathBuf};

use anyhow::Result;
use cluster_records::engine_name::Series;
use cluster_records::files;
use cluster_records::layout::{Layout, write_atomically};
use compute_mysql::programs::{Programs, VARIABLE};
use serde::{Deserialize, Serialize};

use super::folders::{is_run, trusted};
use super::packages;

/// Where Oracle's packages have the server. With MariaDB's packages it is a link to `mariadbd`.
const OF_SYSTEM: &str = "/usr/sbin/mysqld";

#[derive(Serialize, Deserialize)]
struct Record {
    server: PathBuf,
}

/// The programs that the directory's clusters run. They need not exist.
pub fn mysql_programs(layout: &Layout) -> Programs {
    let recorded = recorded(layout).unwrap_or_else(|error| {
        tracing::warn!("mysql.find: the recorded server is ignored: {error:#}");
        None
    });
    recorded.or_else(discover).unwrap_or_else(missing)
}

/// The same once the directory has recorded what this process finds. That counts only while no cluster runs MySQL.
pub(super) fn in_directory(layout: &Layout) -> Result<Programs> {
    let chosen = match (recorded(layout)?, discover()) {
        (Some(recorded), Some(found)) if recorded != found && !is_run(layout, Series::Mysql)? => Some(found),
        (recorded, found) => recorded.or(found),
    };
    Ok(chosen.unwrap_or_else(missing))
}

/// The same for a start, at which the variable also replaces the programs of existing clusters.
pub(crate) fn at_start(layout: &Layout) -> Result<Programs> {
    named().map_or_else(|| in_directory(layout), Ok)
}

/// Records the programs, if they exist.
pub(super) fn record(home: &Layout, programs: &Programs) -> Result<()> {
    if !programs.mysqld.is_file() || recorded(home)?.as_ref() == Some(programs) {
        return Ok(());
    }
    let server = programs.mysqld.clone();
    write_atomically(&file(home), &serde_json::to_vec_pretty(&Record { server })?)
}

fn named() -> Option<Programs> {
    // Only an empty value has no absolute form.
    let server = path::absolute(std::env::var_os(VARIABLE)?).ok()?;
    Some(Programs { mysqld: server })
}

fn discover() -> Option<Programs> {
    let installed = packages::find(Series::Mysql).map(|folder| folder.join("mysqld"));
    let of_system = PathBuf::from(OF_SYSTEM).canonicalize().ok();
    let found = installed.or(of_system.filter(|server| server.ends_with("mysqld")));
    named().or(found.map(|server| Programs { mysqld: server }))
}

fn missing() -> Programs {
    Programs {
        mysqld: packages::prefix(Series::Mysql).join("bin/mysqld"),
    }
}

fn file(layout: &Layout) -> PathBuf {
    layout.home().config_file("mysql-programs")
}

fn recorded(layout: &Layout) -> Result<Option<Programs>> {
    if !layout.home().cluster_file().exists() {
        return Ok(None);
    }
    let server = files::load_json(&file(layout))?.and_then(|Record { server }| trusted(server));
    Ok(server
        .filter(|server| server.is_file())
        .map(|server| Programs { mysqld: server }))
}
