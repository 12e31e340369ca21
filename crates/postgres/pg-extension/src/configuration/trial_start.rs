//! Finds out whether PostgreSQL would start with a new `postgresql.auto.conf`.
//!
//! `ALTER SYSTEM` checks each value alone. A trial start (`postgres -C` for a setting that is computed late) also compares settings with
//! each other, loads the preload libraries and the TLS files, and sizes shared memory. It ends before it allocates or writes anything.
//!
//! Source: postmaster.c (`PostmasterMain`), pqcomm.c (`Setup_AF_UNIX`), sysv_shmem.c of PostgreSQL 15.

use std::ffi::CString;
use std::os::unix::fs::{chown, symlink};
use std::path::Path;
use std::process::Stdio;
use std::{env, fs, io};

use pg_settings::TRIAL_VARIABLE;

use crate::binding::pg_sys;
use crate::configuration::early_load;
use crate::server::c_string::text;

/// The file that `ALTER SYSTEM` writes in the data directory, where every process of PostgreSQL works.
pub const AUTO_SETTINGS: &str = "postgresql.auto.conf";
/// The data directory of a trial. It has links to the real one's files and lies beside it, so relative paths mean the same.
const DIRECTORY: &str = "../trial-start";

/// Why a trial did not succeed.
enum Failure {
    Refused(String),
    Io(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure::Io(error)
    }
}

/// Whether this process is a trial.
pub fn is_trial() -> bool {
    env::var_os(TRIAL_VARIABLE).is_some()
}

/// Why PostgreSQL would not start with this content of the file, if so. The caller runs one trial at a time.
pub fn refusal(auto_settings: &[u8]) -> io::Result<Option<String>> {
    let directory = Path::new(DIRECTORY);
    if directory.try_exists()? {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir(directory)?;
    fs::set_permissions(directory, fs::metadata(".")?.permissions())?;
    for entry in fs::read_dir(env::current_dir()?)? {
        let entry = entry?;
        if entry.file_name() != AUTO_SETTINGS && entry.file_name() != "postmaster.pid" {
            symlink(entry.path(), directory.join(entry.file_name()))?;
        }
    }
    fs::write(directory.join(AUTO_SETTINGS), auto_settings)?;
    let outcome = check_start().and_then(|()| check_socket_group());
    fs::remove_dir_all(directory)?;
    match outcome {
        Ok(()) => Ok(None),
        Err(Failure::Refused(reason)) => Ok(Some(reason)),
        Err(Failure::Io(error)) => Err(error),
    }
}

fn check_start() -> Result<(), Failure> {
    let libraries = format!(
        "--shared-preload-libraries=borealis,{}",
        show("shared_preload_libraries", None)?
    );
    let libraries = Some(libraries.trim_end_matches(','));
    let number = |name| Ok::<i64, Failure>(show(name, libraries)?.parse().map_err(io::Error::other)?);
    let host = fs::read_to_string("/proc/meminfo")?;
    let of_host = |field: &str| -> i64 {
        let value = host
            .lines()
            .find_map(|line| line.strip_prefix(field)?.split_whitespace().next()?.parse().ok());
        value.unwrap_or(0)
    };
    let (needed_mib, host_mib) = (
        number("shared_memory_size")?,
        (of_host("MemTotal:") + of_host("SwapTotal:")) >> 10,
    );
    if host_mib < needed_mib {
        return Err(Failure::Refused(format!(
            "it needs {needed_mib} MB of shared memory, and the host has {host_mib} MB"
        )));
    }
    if show("huge_pages", None)? != "on" {
        return Ok(());
    }
    if show("shared_memory_type", None)? != "mmap" {
        return Err(Failure::Refused("huge pages need shared_memory_type = mmap".to_owned()));
    }
    let page_kib = Some(number("huge_page_size")?)
        .filter(|size| *size != 0)
        .unwrap_or(of_host("Hugepagesize:"));
    // The kernel has no such files for a size that it does not support.
    let count = |name| fs::read_to_string(format!("/sys/kernel/mm/hugepages/hugepages-{page_kib}kB/{name}")).ok();
    let counts = ["nr_hugepages", "nr_overcommit_hugepages"].map(|name| count(name)?.trim().parse::<i64>().ok());
    let reserved_mib = counts.into_iter().flatten().sum::<i64>().saturating_mul(page_kib) >> 10;
    match reserved_mib < needed_mib {
        true => Err(Failure::Refused(format!(
            "it needs {needed_mib} MB of huge pages, and the host has {reserved_mib} MB"
        ))),
        false => Ok(()),
    }
}

fn check_socket_group() -> Result<(), Failure> {
    let name = show("unix_socket_group", None)?;
    if name.is_empty() {
        return Ok(());
    }
    let terminated = CString::new(name.as_str()).map_err(io::Error::other)?;
    // SAFETY: the name ends with a zero, and the entry is read before this process, which has one thread, looks up another.
    let named = unsafe { libc::getgrnam(terminated.as_ptr()).as_ref().map(|group| group.gr_gid) };
    let group = name
        .parse()
        .ok()
        .or(named)
        .ok_or_else(|| Failure::Refused(format!("group {name:?} does not exist")))?;
    chown(DIRECTORY, None, Some(group))
        .map_err(|error| Failure::Refused(format!("it cannot give its socket to group {name:?}: {error}")))
}

/// The value that a setting would have.
fn show(name: &str, option: Option<&str>) -> Result<String, Failure> {
    // SAFETY: the postmaster sets both texts when it starts, and neither changes afterwards.
    let (program, library_path) = unsafe {
        (
            text((&raw const pg_sys::my_exec_path).cast()),
            text(pg_sys::Dynamic_library_path),
        )
    };
    let output = early_load::command(program)?
        .args(["-C", name, "-D"])
        .arg(std::path::absolute(DIRECTORY)?)
        .args(["--log-line-prefix=", "--lc-messages=C", "--log-error-verbosity=default"])
        .arg(format!("--dynamic-library-path={library_path}"))
        .args(option)
        .env(TRIAL_VARIABLE, "1")
        .stdin(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
    }
    let log = String::from_utf8_lossy(&output.stderr);
    let messages = Vec::from_iter(
        log.lines()
            .map(|line| line.split_once(": ").map_or(line, |(_, message)| message.trim())),
    );
    Err(Failure::Refused(if messages.is_empty() {
        output.status.to_string()
    } else {
        messages.join("; ")
    }))
}
