//! PostgreSQL's settings files, read as PostgreSQL reads them: which there are, and where which setting stands.
//!
//! PostgreSQL alone decides whether they are right. What it complains of without naming a place is found here.
//!
//! Source: guc-file.l of PostgreSQL 15.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Component, Path, PathBuf};

/// The file of a person's settings, in the cluster's directory.
pub const SETTINGS: &str = "postgresql.conf";
/// The cluster's managed parameters, which override only that file.
pub const MANAGED_SETTINGS: &str = "config/postgresql-parameters.conf";
/// What the environment of `borealis up` asked for; it wins over the person's file.
pub const ENVIRONMENT_SETTINGS: &str = "config/postgresql-environment.conf";
/// What `ALTER SYSTEM` writes; it wins over all of these.
pub const AUTO_SETTINGS: &str = "postgresql.auto.conf";
/// Files without settings that PostgreSQL does not start without, either.
pub const AUTHENTICATION: [&str; 2] = ["pg_hba.conf", "pg_ident.conf"];
/// The rules for the clients of a newborn cluster, while its `pg_hba.conf` lets none in. They count as that file.
pub const INHERITED_HBA: &str = "pg_hba.conf.inherited";

/// A line that sets something.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Setting {
    /// The file.
    pub file: PathBuf,
    /// The line, from 1 on.
    pub line: usize,
    /// What is set, in small letters.
    pub name: String,
    /// To what, without quotes.
    pub value: String,
}

/// The files, and what they set.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct SettingsFiles {
    /// Every file that is there, those that are included among them, with its content.
    pub files: BTreeMap<PathBuf, Vec<u8>>,
    /// What they set, inclusions among it, in the order in which PostgreSQL reads it: the last word counts.
    pub settings: Vec<Setting>,
}

/// Where files are read from.
pub trait Source {
    /// A file's content, if it can be read.
    fn read(&self, path: &Path) -> Option<Vec<u8>>;
    /// The files in a folder.
    fn list(&self, folder: &Path) -> Vec<PathBuf>;
}

/// The files that are there now.
struct Disk;

impl Source for Disk {
    fn read(&self, path: &Path) -> Option<Vec<u8>> {
        // A pipe or a device would never end.
        path.is_file().then(|| fs::read(path).ok()).flatten()
    }

    fn list(&self, folder: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.map(|entry| entry.path()).collect()
    }
}

impl SettingsFiles {
    /// Reads the settings of the cluster in a directory. A file that cannot be read is left out: PostgreSQL says why.
    pub fn read(directory: &Path) -> SettingsFiles {
        SettingsFiles::read_from(&Disk, directory)
    }

    /// Reads these files of another server, in this order.
    pub fn read_files(paths: impl IntoIterator<Item = PathBuf>) -> SettingsFiles {
        let mut read = SettingsFiles::default();
        paths
            .into_iter()
            .for_each(|path| read.file(&Disk, path, &mut Vec::new()));
        read
    }

    /// Reads the settings of a cluster from elsewhere.
    pub fn read_from(source: &impl Source, directory: &Path) -> SettingsFiles {
        let mut read = SettingsFiles::default();
        for name in [SETTINGS, MANAGED_SETTINGS, ENVIRONMENT_SETTINGS, AUTO_SETTINGS] {
            read.file(source, directory.join(name), &mut Vec::new());
        }
        // First: the agent may rename it at any moment.
        let inherited = [source.read(&directory.join(INHERITED_HBA)), None];
        for (path, inherited) in AUTHENTICATION
            .map(|name| directory.join(name))
            .into_iter()
            .zip(inherited)
        {
            if let Some(text) = inherited.or_else(|| source.read(&path)) {
                read.files.insert(path, text);
            }
        }
        read
    }

    /// Where a setting stands that counts.
    pub fn find(&self, name: &str) -> Option<&Setting> {
        let mut last_first = self.settings.iter().rev();
        last_first.find(|setting| setting.name.eq_ignore_ascii_case(name))
    }

    /// Reads a file that the ones in `includers` include. One that includes itself is left out: PostgreSQL refuses it.
    fn file(&mut self, source: &impl Source, path: PathBuf, includers: &mut Vec<PathBuf>) {
        if includers.contains(&path) {
            return;
        }
        let Some(text) = source.read(&path) else {
            return;
        };
        let folder = path.parent().unwrap_or(&path).to_owned();
        includers.push(path.clone());
        for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
            let Some((name, value)) = assignment(line) else {
                continue;
            };
            let named = normal(&folder.join(OsStr::from_bytes(&value)));
            self.settings.push(Setting {
                file: path.clone(),
                line: number,
                name: name.clone(),
                value: String::from_utf8_lossy(&value).into_owned(),
            });
            match name.as_str() {
                "include" | "include_if_exists" => self.file(source, named, includers),
                "include_dir" => {
                    let mut files = source.list(&named);
                    files.retain(|path| is_included(path));
                    files.sort();
                    files.into_iter().for_each(|path| self.file(source, path, includers));
                }
                _ => {}
            }
        }
        includers.pop();
        self.files.insert(path, text);
    }
}

/// Whether a settings file includes another one.
pub fn has_include(text: &[u8]) -> bool {
    let mut settings = text.split(|byte| *byte == b'\n').filter_map(assignment);
    settings.any(|(name, _)| ["include", "include_if_exists", "include_dir"].contains(&name.as_str()))
}

/// Whether `include_dir` reads a file of this name.
pub fn is_included(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().as_bytes();
    b".conf".len() < name.len() && !name.starts_with(b".") && name.ends_with(b".conf")
}

/// A path without `.` and `..`, as PostgreSQL names files (`canonicalize_path`).
pub fn normal(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(normal.pop()),
            Component::CurDir => {}
            part => normal.push(part),
        }
    }
    normal
}

/// The name and the value on a line; `None`: it sets nothing, or PostgreSQL does not understand it.
pub fn assignment(line: &[u8]) -> Option<(String, Vec<u8>)> {
    let line = line.trim_ascii_start();
    let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | 128..);
    let end = line.iter().position(|byte| !is_of_name(byte)).unwrap_or(line.len());
    let (name, rest) = line.split_at(end);
    if name.first().is_none_or(|byte| byte.is_ascii_digit() || *byte == b'.') {
        return None;
    }
    let rest = rest.trim_ascii_start();
    let rest = rest.strip_prefix(b"=").unwrap_or(rest).trim_ascii_start();
    let (value, rest) = match rest.strip_prefix(b"'") {
        Some(quoted) => unquoted(quoted)?,
        None => {
            let ends = |byte: &u8| byte.is_ascii_whitespace() || matches!(byte, b'#' | b'\'' | b'=');
            let end = rest.iter().position(ends).unwrap_or(rest.len());
            (rest[..end].to_vec(), &rest[end..])
        }
    };
    let is_over = matches!(rest.trim_ascii_start().first(), None | Some(b'#'));
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    is_over.then_some((name, value))
}

/// A value up to its closing quote, and what follows that (`DeescapeQuotedString`).
fn unquoted(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let mut value = Vec::new();
    let mut rest = text;
    loop {
        let (first, after) = rest.split_first()?;
        rest = after;
        match first {
            b'\'' => match rest.strip_prefix(b"'") {
                Some(after) => {
                    value.push(b'\'');
                    rest = after;
                }
                None => return Some((value, rest)),
            },
            b'\\' => {
                let (escaped, after) = rest.split_first()?;
                rest = after;
                value.push(match escaped {
                    b'b' => 8,
                    b'f' => 12,
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'0'..=b'7' => {
                        let mut number = escaped - b'0';
                        for _ in 0..2 {
                            let Some((digit @ b'0'..=b'7', after)) = rest.split_first() else {
                                break;
                            };
                            number = number.wrapping_mul(8).wrapping_add(digit - b'0');
                            rest = after;
                        }
                        number
                    }
                    other => *other,
                });
            }
            other => value.push(*other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Option<(String, String)> {
        let (name, value) = assignment(line.as_bytes())?;
        Some((name, String::from_utf8(value).expect("what was put in")))
    }

    #[test]
    fn lines_are_read_as_postgresql_reads_them() {
        for (line, name, value) in [
            ("work_mem = 4MB", "work_mem", "4MB"),
            ("  Work_Mem\t4MB # four\r", "work_mem", "4MB"),
            ("work_mem='4MB'", "work_mem", "4MB"),
            ("search_path'it''s, \\'\\101\\n\\\\' ", "search_path", "it's, 'A\n\\"),
            (
                "auto_explain.log_min_duration = -1",
                "auto_explain.log_min_duration",
                "-1",
            ),
            ("log_line_prefix = '# %m '#", "log_line_prefix", "# %m "),
            ("include_dir 'conf.d'", "include_dir", "conf.d"),
        ] {
            assert_eq!(read(line), Some((name.to_owned(), value.to_owned())), "{line}");
        }
        for line in [
            "",
            "  \r",
            "# work_mem = 4MB",
            "work_mem = 4MB 5MB",
            "work_mem = 'open",
            "1 = 2",
            "= 2",
        ] {
            assert_eq!(read(line), None, "{line}");
        }
    }

    #[test]
    fn included_files_are_read_where_they_are_included() {
        let directory = std::env::temp_dir().join(format!("borealis-files-{}", std::process::id()));
        let write = |name: &str, text: &str| {
            let path = directory.join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("a temporary folder");
            fs::write(path, text).expect("a file");
        };
        write(
            SETTINGS,
            "work_mem = 1MB\ninclude_dir = 'conf.d'\ninclude 'conf.d/b.conf'\ninclude_if_exists 'nowhere'\nport = 1",
        );
        write("conf.d/b.conf", "work_mem = 3MB\ninclude '../postgresql.conf'");
        write("conf.d/a.conf", "\nwork_mem = 2MB");
        write("conf.d/.c.conf", "work_mem = 9MB");
        write("conf.d/c.conf~", "work_mem = 9MB");
        write(AUTO_SETTINGS, "max_connections = 7\n");
        write("pg_hba.conf", "local all all trust\n");
        let read = SettingsFiles::read(&directory);
        let place = |name: &str| {
            let found = read.find(name).expect("it is set");
            let file = found.file.strip_prefix(&directory).expect("within");
            (file.to_owned(), found.line, found.value.clone())
        };
        assert_eq!(place("MAX_CONNECTIONS"), (AUTO_SETTINGS.into(), 1, "7".to_owned()));
        assert_eq!(place("port"), (SETTINGS.into(), 5, "1".to_owned()));
        let sizes = read.settings.iter().filter(|setting| setting.name == "work_mem");
        let sizes: Vec<&str> = sizes.map(|setting| setting.value.as_str()).collect();
        assert_eq!(sizes, ["1MB", "2MB", "3MB", "3MB"], "a.conf before b.conf, and again");
        assert!(read.settings.iter().all(|setting| setting.value != "9MB"));
        assert!(read.files.contains_key(&directory.join("pg_hba.conf")));
        fs::remove_dir_all(directory).expect("it is ours");
    }
}
