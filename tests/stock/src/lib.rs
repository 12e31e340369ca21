//! Stock PostgreSQL servers for tests: on data directories of their own, without TCP, their socket in the data directory.
//!
//! Everything here panics on failure, as tests do, and says what PostgreSQL said. A server that is dropped is stopped at
//! once; a [`Scratch`] that is dropped is removed with all that is in it.

mod scratch;
mod server;

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::LazyLock;

pub use pg_programs::Major;
pub use scratch::Scratch;
pub use server::Server;

/// The environment variable that selects the major version for tests and benchmarks.
pub const MAJOR_VARIABLE: &str = "BOREALIS_TEST_POSTGRESQL";

/// The major version under test: that of [`MAJOR_VARIABLE`], or else the default of a new cluster.
pub fn major() -> Major {
    static MAJOR: LazyLock<Major> = LazyLock::new(|| match std::env::var(MAJOR_VARIABLE) {
        Ok(text) => text
            .parse()
            .ok()
            .and_then(Major::from_number)
            .unwrap_or_else(|| panic!("{MAJOR_VARIABLE}: {text:?} is not a supported major version")),
        Err(_) => *pg_programs::defaults(&pg_programs::discover())
            .first()
            .expect("PostgreSQL is installed"),
    });
    *MAJOR
}

/// The arguments with which that version's `initdb` leaves data checksums off, as they are in a volume.
pub fn without_checksums() -> &'static [&'static str] {
    if major() < Major::V18 {
        &[]
    } else {
        &["--no-data-checksums"]
    }
}

/// The folder of that version's programs.
pub fn bin() -> &'static str {
    static BIN: LazyLock<String> = LazyLock::new(|| bin_of(major()).display().to_string());
    &BIN
}

/// The folder of any installed version's programs.
pub fn bin_of(major: Major) -> PathBuf {
    let variable = pg_programs::VARIABLE;
    pg_programs::find(major)
        .unwrap_or_else(|| panic!("PostgreSQL {major} is not installed: list its programs' folder in {variable}"))
}

/// A folder of the version under test, such as `--pkglibdir`, according to `pg_config`.
pub fn folder(option: &str) -> PathBuf {
    run(Command::new(Path::new(bin()).join("pg_config")).arg(option)).into()
}

/// The command that compiles a C file into a library for the version under test.
pub fn library_compiler(source: &Path, library: &Path) -> Command {
    // The headers of conda-forge's PostgreSQL 18 include this file, which glibc no longer has.
    std::fs::write(library.with_file_name("xlocale.h"), "").expect("the library's folder is writable");
    let headers = [
        folder("--includedir-server"),
        folder("--includedir"),
        library.with_file_name("."),
    ];
    let mut command = Command::new("cc");
    command.args(headers.map(|folder| format!("-I{}", folder.display())));
    command.args(["-shared", "-fPIC", "-o"]).args([library, source]);
    command
}

fn is_root() -> bool {
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}

/// One of PostgreSQL's programs. Except for psql, it runs as `postgres` if we are root, whom PostgreSQL refuses.
pub fn command(program: &str) -> Command {
    unprivileged(&Path::new(bin()).join(program))
}

/// The same for another version than the one under test.
pub fn command_of(major: Major, program: &str) -> Command {
    unprivileged(&bin_of(major).join(program))
}

fn unprivileged(path: &Path) -> Command {
    // psql reads scripts from the checkout, which may be in root's home.
    if !is_root() || path.ends_with("psql") {
        return Command::new(path);
    }
    let mut command = Command::new("runuser");
    command.args(["-u", "postgres", "--"]).arg(path);
    command
}

/// What a program printed, errors last.
pub fn text(output: &Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr[..]].concat()).into_owned()
}

/// Runs a program that must succeed. Its standard output, trimmed.
pub fn run(command: &mut Command) -> String {
    let output = command.stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(output.status.success(), "{command:?}: {}", text(&output));
    String::from_utf8(output.stdout)
        .expect("it prints text")
        .trim()
        .to_owned()
}
