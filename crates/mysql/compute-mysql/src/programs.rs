//! Where a host has MySQL's programs. Debian packages none.

use std::path::PathBuf;
use std::process::Command;

/// The variable that names `mysqld`, if that is in neither of the usual places.
pub const VARIABLE: &str = "BOREALIS_MYSQLD";
/// An unpacked archive or a conda environment, and Oracle's packages.
const USUAL: [&str; 2] = ["/opt/mysql-8.4/bin/mysqld", "/usr/sbin/mysqld"];
const HINT: &str = "micromamba create -p /opt/mysql-8.4 -c conda-forge mysql-server=8.4 mysql-client=8.4";

/// `mysqld`.
pub fn server() -> PathBuf {
    let usual = || USUAL.map(PathBuf::from).into_iter().find(|path| path.exists());
    std::env::var_os(VARIABLE)
        .map(PathBuf::from)
        .or_else(usual)
        .unwrap_or(USUAL[0].into())
}

/// Another program of the same installation, such as `mysql`.
pub fn beside_server(name: &str) -> PathBuf {
    server()
        .ancestors()
        .nth(2)
        .unwrap_or("/".as_ref())
        .join("bin")
        .join(name)
}

/// Returns the installed release, such as `8.4.2`. The error says why MySQL cannot run, and ends with a hint.
pub fn check() -> Result<String, String> {
    let server = server();
    let said = match Command::new(&server).args(["--no-defaults", "--version"]).output() {
        Ok(output) => String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        Err(error) => error.to_string(),
    };
    let release = said
        .split_once("Ver ")
        .and_then(|(_, rest)| rest.split([' ', '-']).next());
    release
        .filter(|release| release.starts_with("8.4."))
        .map(str::to_owned)
        .ok_or_else(|| {
            format!(
                "MySQL 8.4 is not installed ({}: {})\nhint:  run `{HINT}`, or set {VARIABLE} to the path of its mysqld",
                server.display(),
                said.trim()
            )
        })
}
