//! Unpacks the parts of Debian's packages of MariaDB that the tests need, but that cannot be installed.

use std::path::Path;

use anyhow::{Context, Result};

use crate::steps;

const PLUGIN: &str = "/usr/lib/mysql/plugin/server_audit.so";
/// Only this file is extracted, because its package would start a server.
const PLUGIN_SCRIPT: &str = r#"folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT; cd "$folder"
apt-get download -qq mariadb-server || { apt-get update -qq; apt-get download -qq mariadb-server; }
dpkg --fsys-tarfile mariadb-server_*.deb | tar -x -C / ".$0""#;

/// The series of another release of Debian.
struct OtherSeries {
    root: &'static str,
    release: &'static str,
    /// The packages of the shared libraries that the system lacks, or has in versions that are too old.
    libraries: &'static str,
}

const FOR_DEBIAN_12: OtherSeries = OtherSeries {
    root: "/opt/mariadb-11.8",
    release: "trixie",
    libraries: "libc6 libstdc++6 libssl3t64 libaio1t64 liburing2",
};
const FOR_DEBIAN_13: OtherSeries = OtherSeries {
    root: "/opt/mariadb-10.11",
    release: "bookworm",
    libraries: "libaio1",
};
/// Only the programs' loader and their search path for libraries are changed.
const SERIES_SCRIPT: &str = r#"root=$0; folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT; cd "$folder"; mkdir -p lists/partial
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian $1 main" >sources.list
options="-qq -oDir::Etc::SourceList=$folder/sources.list -oDir::Etc::SourceParts=$folder/lists -oDir::State::Lists=$folder/lists
    -oDir::Cache=$folder/lists -oDir::State::status=/dev/null -oAPT::Sandbox::User=root"
apt-get $options update; apt-get $options download mariadb-server-core mariadb-client-core $2
rm -rf "$root.partial"; for package in *.deb; do dpkg -x "$package" "$root.partial"; done
libraries=usr/lib/x86_64-linux-gnu
for program in sbin/mariadbd bin/mariadb bin/mariadb-check bin/mariadb-upgrade bin/my_print_defaults; do
    patchelf --force-rpath --set-rpath "$root/$libraries" "$root.partial/usr/$program"
    [ ! -e "$root.partial/$libraries/libc.so.6" ] ||
        patchelf --set-interpreter "$root/$libraries/ld-linux-x86-64.so.2" "$root.partial/usr/$program"
done
mv "$root.partial" "$root""#;

/// Unpacks the audit plugin, and the series that the system does not have, unless they are there.
pub fn install() -> Result<()> {
    if !Path::new(PLUGIN).exists() {
        steps::run(&[], "sh", &["-ec", PLUGIN_SCRIPT, PLUGIN]).with_context(|| {
            format!("install {PLUGIN}, which needs root; docs/security/audit-log.md has the commands")
        })?;
    }
    let OtherSeries {
        root,
        release,
        libraries,
    } = match Path::new("/usr/share/mariadb/mariadb_system_tables.sql").exists() {
        true => FOR_DEBIAN_13,
        false => FOR_DEBIAN_12,
    };
    if !Path::new(root).exists() {
        steps::run(&[], "sh", &["-ec", SERIES_SCRIPT, root, release, libraries])
            .with_context(|| format!("unpack MariaDB in {root}, which needs root"))?;
    }
    Ok(())
}
