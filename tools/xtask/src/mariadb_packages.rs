//! Unpacks the parts of Debian's packages of MariaDB that the tests need, but that cannot be installed.

use std::path::Path;

use anyhow::{Context, Result};
use test_support::MARIADB_PLUGINS;

use crate::steps;

const AUDIT_PLUGIN: &str = "/usr/lib/mysql/plugin/server_audit.so";
/// The packages are only unpacked, because they would start a server. A server loads only the storage engines of its own release.
const PLUGINS_SCRIPT: &str = r#"plugins=$(realpath -m "$0"); release=$(dpkg-query -W -f '${Version}' mariadb-server-core)
[ ! -e "$plugins/$release" ] || exit 0
folder=$(mktemp -d); trap 'rm -r "$folder"' EXIT; cd "$folder"
download() { apt-get download -qq -oAPT::Sandbox::User=root "mariadb-server=$release" "mariadb-plugin-spider=$release"; }
download || { apt-get update -qq; download; }
for package in *.deb; do dpkg -x "$package" .; done
rm -rf "$plugins"; mkdir -p "$plugins"; cp usr/lib/mysql/plugin/*.so "$plugins"; touch "$plugins/$release""#;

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

/// Unpacks the plugins, and the series that the system does not have, unless they are there.
pub fn install() -> Result<()> {
    steps::run(&[], "sh", &["-ec", PLUGINS_SCRIPT, MARIADB_PLUGINS])
        .context("unpack MariaDB's plugins; if Debian has replaced their release, upgrade mariadb-server-core")?;
    if !Path::new(AUDIT_PLUGIN).exists() {
        // `-D` creates the plugin directory, which the core packages may lack.
        let source = format!("{MARIADB_PLUGINS}/server_audit.so");
        steps::run(&[], "install", &["-D", "--mode=644", &source, AUDIT_PLUGIN]).with_context(|| {
            format!("install {AUDIT_PLUGIN}, which needs root; docs/security/audit-log.md has the commands")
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
