//! Reads a cluster's settings files, and follows their references.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use compute_postgresql::settings_files::{AUTO_SETTINGS, normal};

use super::syntax::{Kind, Roots, Syntax, lines};
use super::{Bundle, Purpose, name_in, tls_files};

/// The total size of the files in a backup. They are read for every upload, and a restore sends them to the agent in one request.
const BACKUP_BYTES_MAX: u64 = 4 << 20;
/// Every PEM label of a private key ends with this.
const PRIVATE_KEY_LABEL: &[u8] = b"PRIVATE KEY-----";
const SECRET: &str = "private keys and secrets are never uploaded";

struct Collector<'a> {
    directory: &'a Path,
    aliases: &'a [(&'a str, PathBuf)],
    bytes_left: u64,
    /// An isolated server has written the file whose references are being followed.
    is_untrusted: bool,
    bundle: Bundle,
}

impl Bundle {
    /// Collects the files of the cluster in `directory`. An alias gives a place where a file or folder is looked for first.
    /// A file that cannot be read does not fail a backup: the data matters more.
    pub fn collect(directory: &Path, roots: &Roots, aliases: &[(&str, PathBuf)], purpose: Purpose) -> Result<Bundle> {
        let directory = &normal(directory);
        let bundle = Bundle {
            purpose,
            origin: Some(directory.to_owned()),
            files: BTreeMap::new(),
            kinds: BTreeMap::new(),
            omitted: BTreeMap::new(),
        };
        let bytes_left = if purpose == Purpose::Backup {
            BACKUP_BYTES_MAX
        } else {
            u64::MAX
        };
        let mut collector = Collector {
            directory,
            aliases,
            bytes_left,
            is_untrusted: false,
            bundle,
        };
        for (name, syntax) in roots {
            let path = directory.join(name);
            collector.add(&path, Kind::OptionalInclude, *syntax);
            if let (Purpose::Clone, Some(why)) = (purpose, collector.bundle.omitted.get(&path)) {
                bail!("read {}: {why}", path.display());
            }
        }
        Ok(collector.bundle)
    }
}

impl Collector<'_> {
    fn add(&mut self, path: &Path, kind: Kind, syntax: Syntax) {
        let added = match kind {
            Kind::Installed => Err(io::Error::other("programs and extensions belong to the host")),
            Kind::Folder => self.add_folder(path, Kind::File, syntax),
            Kind::IncludeFolder => self.add_folder(path, Kind::Include, syntax),
            _ => self.add_file(path, kind, syntax),
        };
        if let Err(error) = added
            && !(kind == Kind::OptionalInclude && error.kind() == ErrorKind::NotFound)
        {
            self.bundle.omitted.insert(path.to_owned(), error.to_string());
        }
    }

    fn add_folder(&mut self, folder: &Path, kind: Kind, syntax: Syntax) -> io::Result<()> {
        let mut entries = self.open(folder, |folder| fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>())?;
        entries.retain(|entry| !entry.path().is_dir() && (kind == Kind::File || (syntax.is_included)(&entry.path())));
        entries.sort_by_key(fs::DirEntry::file_name);
        if !self.is_untrusted {
            let folder_kind = if kind == Kind::File {
                Kind::Folder
            } else {
                Kind::IncludeFolder
            };
            self.bundle
                .kinds
                .insert(name_in(self.directory, folder).to_owned(), folder_kind);
        }
        entries
            .iter()
            .for_each(|entry| self.add(&folder.join(entry.file_name()), kind, syntax));
        Ok(())
    }

    fn add_file(&mut self, path: &Path, kind: Kind, syntax: Syntax) -> io::Result<()> {
        let (name, is_backup) = (name_in(self.directory, path), self.bundle.purpose == Purpose::Backup);
        if is_backup && (matches!(kind, Kind::CertificateKey | Kind::Secret) || name.starts_with("secrets")) {
            // It may have been added as a file of a folder.
            self.bundle.files.remove(name);
            return Err(io::Error::other(SECRET));
        }
        if self.bundle.files.contains_key(name) || self.bundle.omitted.contains_key(path) {
            return Ok(());
        }
        if is_backup && name.to_str().is_none() {
            return Err(io::Error::other("its name is not UTF-8"));
        }
        // Only an operator can add an include, but a server can name other files, and place links in its data directory.
        let is_isolated = server_user::namespace::is_entered();
        let is_chosen_by_server =
            (self.is_untrusted && !kind.is_settings()) || (is_isolated && name.starts_with("instances"));
        let text = self.open(path, |path| {
            check_size(path, self.bytes_left)?;
            match is_chosen_by_server {
                true => Ok(tls_files::read(self.directory, path)?.0),
                false => fs::read(path),
            }
        })?;
        let has_private_key = !kind.is_settings()
            && text
                .windows(PRIVATE_KEY_LABEL.len())
                .any(|part| part == PRIVATE_KEY_LABEL);
        if is_backup && has_private_key {
            return Err(io::Error::other(SECRET));
        }
        let references: Vec<_> = lines(&text)
            .filter(|_| kind.is_settings())
            .flat_map(syntax.references)
            .collect();
        self.bytes_left = self.bytes_left.saturating_sub(text.len() as u64);
        self.bundle.files.insert(name.to_owned(), text);
        if !has_private_key && !matches!(kind, Kind::Certificate | Kind::CertificateKey) {
            self.bundle.kinds.insert(name.to_owned(), kind);
        }
        let was_untrusted = self.is_untrusted;
        self.is_untrusted |= is_isolated && name == Path::new(AUTO_SETTINGS);
        for reference in references {
            self.add(&reference.resolve(self.directory, path), reference.kind, syntax);
        }
        self.is_untrusted = was_untrusted;
        Ok(())
    }

    fn open<T>(&self, path: &Path, open: impl Fn(&Path) -> io::Result<T>) -> io::Result<T> {
        let aliased = self.aliases.iter().find_map(|(name, place)| {
            let rest = name_in(self.directory, path).strip_prefix(name).ok()?;
            Some(place.iter().chain(rest).collect::<PathBuf>())
        });
        match aliased.map(|path| open(&path)) {
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => open(path),
            opened => opened.unwrap_or_else(|| open(path)),
        }
    }
}

fn check_size(path: &Path, bytes_max: u64) -> io::Result<()> {
    match fs::metadata(path)? {
        // A pipe or a device would never end.
        file if !file.is_file() => Err(io::Error::other("it is not a regular file")),
        file if bytes_max < file.len() => Err(io::Error::other(format!(
            "a backup has room for {} MiB of such files",
            BACKUP_BYTES_MAX >> 20
        ))),
        _ => Ok(()),
    }
}
