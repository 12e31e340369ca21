//! Installs MariaDB's audit plugin for the tests. Only this file is extracted, because its package would start a server.

use std::path::Path;

use anyhow::{Context, Result};

use crate::steps;

const PLUGIN: &str = "/usr/lib/mysql/plugin/server_audit.so";
const SCRIPT: &str = r#"folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT; cd "$folder"
apt-get download -qq mariadb-server || { apt-get update -qq; apt-get download -qq mariadb-server; }
dpkg --fsys-tarfile mariadb-server_*.deb | tar -x -C / ".$0""#;

/// Does nothing if the plugin is there.
pub fn install() -> Result<()> {
    if Path::new(PLUGIN).exists() {
        return Ok(());
    }
    let installed = steps::run(&[], "sh", &["-ec", SCRIPT, PLUGIN]);
    installed.with_context(|| format!("install {PLUGIN}, which needs root; docs/operate/audit-log.md has the commands"))
}
