//! With several hosts, the instance process commits the file of `ALTER SYSTEM` to the metadata store before any host has it.
//!
//! This is the client of one request of `cluster_config::maintenance`.

use std::env;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// Longer than the instance process waits for the store and for the other hosts.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Whether the cluster that has this settings file spans hosts.
pub fn has_hosts(file: &Path) -> io::Result<bool> {
    // In the folder of an additional cluster, `lib` is a link into the top directory.
    file.with_file_name("lib/../hosts.json").try_exists()
}

/// Replaces the file on all hosts, unless its content is no longer `previous`.
pub fn replace(file: &Path, previous: &[u8], next: &[u8]) -> io::Result<()> {
    let data = env::current_dir()?;
    let instance = data.parent().and_then(Path::file_name).ok_or(io::ErrorKind::NotFound)?;
    let mut stream = UnixStream::connect(file.with_file_name("run").join(instance).with_extension("maintenance"))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    let request = format!(r#"{{"replace-auto-settings":{{"previous":{previous:?},"next":{next:?}}}}}"#);
    stream.write_all((request + "\n").as_bytes())?;
    let reply = io::read_to_string(stream)?;
    if reply.trim() == r#"{"Ok":null}"# {
        return Ok(());
    }
    let error = reply
        .trim()
        .strip_prefix(r#"{"Err":""#)
        .and_then(|rest| rest.strip_suffix(r#""}"#));
    let first_line = error.and_then(|text| text.split("\\n").next());
    Err(io::Error::other(
        first_line.unwrap_or("the instance process has not answered"),
    ))
}
