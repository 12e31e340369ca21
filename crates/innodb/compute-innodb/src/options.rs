//! Option files, which both servers read in the same way.

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

/// As in Aurora, this managed parameter also turns the binlog on and off.
pub const BINLOG_FORMAT: &str = "binlog_format";
/// The servers' own default.
const BUFFER_POOL_BYTES_MIN: u64 = 128 << 20;

/// Settings that only Borealis sets, each with its reason, and its argument where all instances have the same. A name that ends with
/// `_` stands for all that begin so.
pub type Owned = [(&'static str, &'static str, &'static str)];

/// What is set for one instance alone.
#[derive(Default)]
pub struct InstanceSettings {
    /// The usable memory of its instance class.
    pub memory_bytes: Option<u64>,
    /// Its managed parameters, as lines of a settings file.
    pub lines: String,
    /// It is one of several writers, which have no binlog.
    pub has_peers: bool,
}

/// Reads the latest [`InstanceSettings`], which change while the instance runs.
pub type InstanceSource = Arc<dyn Fn() -> InstanceSettings + Send + Sync>;

/// What people have set, in order, each part with the name of its file. The names are those of their own file, of the managed parameters
/// and of the settings from the environment. A new `environment` takes the place of that which was kept.
///
/// The managed parameter `binlog_format` turns on a binlog with the name `binlog_name`, unless it is `OFF`.
pub fn parts(
    directory: &Path,
    [own, managed, of_environment]: [&'static str; 3],
    binlog_name: &str,
    environment: Option<&str>,
    instance: &InstanceSettings,
) -> Result<Vec<(&'static str, Vec<u8>)>, String> {
    let of_class = instance
        .memory_bytes
        .map(|bytes| format!("innodb_buffer_pool_size = {}M", buffer_pool_mib(bytes)));
    let mut parts = Vec::from_iter(of_class.map(|line| (managed, line.into_bytes())));
    let of_instance = (!instance.lines.is_empty()).then_some((managed, Some(instance.lines.as_str())));
    for (name, given) in [(own, None), (managed, None)]
        .into_iter()
        .chain(of_instance)
        .chain([(of_environment, environment)])
    {
        parts.extend(read_file(&directory.join(name), given)?.map(|file| (name, file)));
    }
    let mut has_binlog = false;
    for (_, file) in parts.iter_mut().filter(|(name, _)| *name == managed) {
        has_binlog = take_binlog_switch(file).unwrap_or(has_binlog);
    }
    has_binlog &= !instance.has_peers;
    // It comes first, so that a person's own `log_bin` decides the name.
    parts.splice(
        ..0,
        has_binlog.then(|| (managed, format!("log_bin = {binlog_name}").into_bytes())),
    );
    Ok(parts)
}

/// Whether these managed parameters turn the binlog on, if they have `binlog_format`. It removes the value that no server knows.
fn take_binlog_switch(file: &mut Vec<u8>) -> Option<bool> {
    let (text, prefix) = (
        String::from_utf8_lossy(file).into_owned(),
        format!("{BINLOG_FORMAT} = "),
    );
    let line = text.lines().find(|line| line.starts_with(&prefix))?;
    let is_on = turns_binlog_on(line[prefix.len()..].trim_matches('\''));
    let kept = text.lines().filter(|other| is_on || *other != line);
    *file = Vec::from_iter(kept).join("\n").into_bytes();
    Some(is_on)
}

/// What a value of the managed parameter `binlog_format` means.
pub fn turns_binlog_on(format: &str) -> bool {
    !format.eq_ignore_ascii_case("off")
}

/// Such parts as one file. None needs a first line that names the server's group.
pub fn join(group: &str, parts: &[(&str, Vec<u8>)]) -> Vec<u8> {
    parts
        .iter()
        .flat_map(|(_, file)| [b"[", group.as_bytes(), b"]\n", file, b"\n"].concat())
        .collect()
}

/// The arguments that these settings have.
pub fn arguments(owned: &Owned) -> impl Iterator<Item = &'static str> {
    owned
        .iter()
        .map(|(_, _, argument)| *argument)
        .filter(|argument| !argument.is_empty())
}

/// Why a person cannot set this.
pub fn refusal(owned: &Owned, spelled: &str) -> Option<&'static str> {
    let (name, _) = plain_name(spelled);
    let is_it = |owned: &str| name == owned || owned.ends_with('_') && name.starts_with(owned);
    owned
        .iter()
        .find(|(owned, ..)| is_it(owned))
        .map(|(_, reason, _)| *reason)
}

/// One name for all ways to spell a setting, and whether that spelling switches it off.
pub fn plain_name(spelled: &str) -> (String, bool) {
    let name = spelled.to_ascii_lowercase().replace('-', "_");
    let name = name.strip_prefix("loose_").unwrap_or(&name);
    match ["skip_", "disable_"].iter().find_map(|off| name.strip_prefix(off)) {
        Some(name) => (name.to_owned(), true),
        None => (name.strip_prefix("enable_").unwrap_or(name).to_owned(), false),
    }
}

/// The plain name and the value of each line `--name[=value]`, in lower case. A switch without a value is `on` or `off`.
pub fn plain_options(lines: &str) -> impl Iterator<Item = (String, String)> {
    lines.lines().filter_map(|line| line.strip_prefix("--")).map(|option| {
        let (spelled, value) = option.split_once('=').unwrap_or((option, "on"));
        let (name, is_off) = plain_name(spelled);
        (name, if is_off { "off" } else { value }.to_ascii_lowercase())
    })
}

/// The text of an option file without a byte order mark, or what is `given` in its place. `None`: there is no such file.
fn read_file(path: &Path, given: Option<&str>) -> Result<Option<Vec<u8>>, String> {
    let file = match given.map_or_else(|| std::fs::read(path), |given| Ok(given.into())) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        file => file.map_err(|error| format!("{}: {error}", path.display()))?,
    };
    if file.contains(&0) {
        return Err(format!("{} is no plain text: save it as UTF-8", path.display()));
    }
    if file.contains(&b'\r') && !file.contains(&b'\n') {
        return Err(format!(
            "the lines of {} end with carriage returns only: save it with Unix line endings",
            path.display()
        ));
    }
    Ok(Some(file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&file).to_vec()))
}

/// Adds lines to the end of one option file after another, for as long as the settings need them. Returns those, as `read` has last.
pub fn append_while<S>(
    paths: [PathBuf; 2],
    lines: &str,
    mut settings: S,
    is_needed: impl Fn(&S) -> bool,
    read: impl Fn() -> Result<S, String>,
) -> std::io::Result<S> {
    for path in paths {
        if is_needed(&settings) {
            let before = match std::fs::read(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                file => file?,
            };
            compute::files::replace(&path, &[&before, lines.as_bytes()].concat())?;
            settings = read().map_err(std::io::Error::other)?;
        }
    }
    Ok(settings)
}

/// Has a server's `my_print_defaults` read this text, with all that it includes. Returns one line `--name[=value]` for each option.
pub fn expand(reader: &Path, arguments: &[&str], directory: &Path, text: &[u8]) -> std::io::Result<String> {
    // Not a pipe, and not one that others may write: the server passes over such files.
    let mut file = std::fs::File::from(rustix::fs::memfd_create("settings", rustix::fs::MemfdFlags::CLOEXEC)?);
    rustix::fs::fchmod(&file, rustix::fs::Mode::RUSR)?;
    file.write_all(text)?;
    let output = Command::new(reader)
        .arg("--defaults-file=/dev/stdin")
        .args(arguments)
        .current_dir(directory)
        .stdin(Stdio::from(file))
        .output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(std::io::Error::other(String::from_utf8_lossy(&output.stderr).trim())),
    }
}

/// The bytes of a size such as `96M`.
pub fn size(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len()));
    let mut units = ["", "k", "m", "g"].iter();
    let power = units.position(|known| unit.eq_ignore_ascii_case(known))?;
    number.parse::<u64>().ok()?.checked_mul(1 << (10 * power))
}

/// The default size of the buffer pool for this much memory.
pub fn buffer_pool_mib(memory_bytes: u64) -> u64 {
    (memory_bytes / 4).max(BUFFER_POOL_BYTES_MIN) >> 20
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_managed_binlog_format_turns_the_binlog_on_unless_it_is_off() {
        let text = |format: &str| {
            let instance = InstanceSettings {
                lines: format!("binlog_format = '{format}'\nwait_timeout = '9'\n"),
                ..InstanceSettings::default()
            };
            let parts = parts(
                Path::new("/absent"),
                ["own", "managed", "environment"],
                "log",
                None,
                &instance,
            );
            String::from_utf8(join("g", &parts.unwrap())).unwrap()
        };
        assert_eq!(
            text("ROW"),
            "[g]\nlog_bin = log\n[g]\nbinlog_format = 'ROW'\nwait_timeout = '9'\n"
        );
        assert_eq!(text("off"), "[g]\nwait_timeout = '9'\n");
    }
}
