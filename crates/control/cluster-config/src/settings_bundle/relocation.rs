//! Decides where a new cluster finds each file of a bundle, and rewrites the references to it.

use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

use compute_postgresql::config::CERTIFICATES_FOLDER;
use compute_postgresql::settings_files::normal;
use rustix::fs::{Access, access};

use super::syntax::{DATA_DIRECTORY, Kind, Roots, Syntax, lines};
use super::{Bundle, Purpose, Relocated, name_in};

/// The folder for copies of files that cannot go back to their own place.
const EXTERNAL: &str = "external";
/// What Borealis keeps in a cluster's directory. No file of a bundle goes there, except for the engine's roots.
const RESERVED: [&str; 25] = [
    "assigned-addresses.json",
    "audit",
    "backups",
    "bin",
    "cluster.json",
    "clusters",
    "config",
    "control",
    "dns",
    "etcd",
    "global.json",
    "hosts.json",
    "insights",
    "instances",
    "lib",
    "log",
    "metrics",
    "prices.json",
    "region-join.json",
    "regions.json",
    "run",
    "running",
    "secrets",
    "storage",
    CERTIFICATES_FOLDER,
];
/// Neither engine accepts includes that are nested nearly as deep.
const DEPTH_MAX: usize = 64;

struct Relocation<'a> {
    bundle: &'a Bundle,
    roots: &'a Roots,
    origin: &'a Path,
    directory: &'a Path,
    /// Settings that name a certificate or its key are commented out.
    drops_certificate: bool,
    /// The last ones that the settings name, at their original paths.
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    /// The names of the bundle's files that were copied.
    copied: BTreeSet<PathBuf>,
    depth: usize,
    result: Relocated,
}

impl Bundle {
    /// The files for a new cluster in `directory`.
    pub fn relocate(&self, roots: &Roots, directory: &Path) -> Relocated {
        let directory = &normal(directory);
        let first = Relocation::run(self, roots, directory, false);
        let (Purpose::Backup, Some(named)) = (self.purpose, first.key.as_ref().or(first.certificate.as_ref())) else {
            return first.result;
        };
        // A certificate that names no key and is in the backup belongs to the default key of the original cluster.
        let has_key = first.key.is_some() || !self.files.contains_key(name_in(first.origin, named));
        if has_key && first.key.iter().chain(&first.certificate).all(|path| is_readable(path)) {
            return first.result;
        }
        let mut second = Relocation::run(self, roots, directory, true);
        second.warn(named, "is not used, because backups contain no private keys: the cluster shows its own certificate until you configure yours again");
        second.result
    }
}

impl<'a> Relocation<'a> {
    fn run(bundle: &'a Bundle, roots: &'a Roots, directory: &'a Path, drops_certificate: bool) -> Relocation<'a> {
        let origin = bundle.origin.as_deref().unwrap_or(directory);
        let mut this = Relocation {
            bundle,
            roots,
            origin,
            directory,
            drops_certificate,
            certificate: None,
            key: None,
            copied: BTreeSet::new(),
            depth: 0,
            result: Relocated::default(),
        };
        for (name, syntax) in roots {
            this.copy(&origin.join(name), Some(*syntax));
        }
        // Earlier releases did not record the origin, so their absolute references cannot be followed.
        for (name, text) in bundle.files.iter().filter(|_| bundle.origin.is_none()) {
            match (this.copied.contains(name), is_free(name)) {
                (true, _) => {}
                (false, true) => drop(this.result.files.insert(name.clone(), text.clone())),
                (false, false) => this.warn(name, "is left out: a backup may not write there"),
            }
        }
        this
    }

    /// Returns the path at which the new cluster finds what the original had at `path`.
    fn follow(&mut self, path: &Path, kind: Kind, syntax: Syntax) -> PathBuf {
        let (bundle, name) = (self.bundle, name_in(self.origin, path));
        if bundle.purpose == Purpose::Clone && name.starts_with(CERTIFICATES_FOLDER) {
            // All clusters of a directory share this folder through a link.
            return self.directory.join(name);
        }
        let is_there = kind.is_folder() || bundle.files.contains_key(name);
        let stays = match (kind, bundle.purpose) {
            (Kind::Installed, _) | (Kind::Certificate | Kind::CertificateKey, Purpose::Backup) => true,
            _ if name.is_absolute() => is_readable(path) || !is_there,
            _ => !is_there && kind != Kind::OptionalInclude && is_readable(path),
        };
        let target = match (stays, is_there) {
            (true, _) => path.to_owned(),
            (false, true) => self.directory.join(self.new_name(path)),
            (false, false) => self.directory.join(name),
        };
        if stays && is_readable(path) {
            self.warn(path, "is not copied: the new cluster uses it in place");
            if bundle.purpose == Purpose::Backup {
                self.keep_differing(path);
            }
        } else if stays || !is_there {
            if kind != Kind::OptionalInclude && !name.starts_with(DATA_DIRECTORY) {
                self.warn(
                    &target,
                    "is missing: the settings refer to it, but there is no copy of it",
                );
            }
        } else {
            if name.is_absolute() {
                self.warn(
                    path,
                    &format!(
                        "is not on this host: the new cluster uses the copy {}",
                        target.display()
                    ),
                );
            }
            self.copy_all(path, kind, kind.is_settings().then_some(syntax));
        }
        target
    }

    /// The host's file or folder is in use. Where the backup has other content, the user gets that for comparison.
    fn keep_differing(&mut self, path: &Path) {
        for (name, text) in &self.bundle.files {
            let file = self.origin.join(name);
            if (file == path || file.parent() == Some(path)) && !has_content(&file, text) {
                let copy = self.new_name(&file);
                self.warn(
                    &file,
                    &format!(
                        "differs on this host: the backup's version is {}",
                        self.directory.join(&copy).display()
                    ),
                );
                self.result.files.entry(copy).or_insert_with(|| text.clone());
            }
        }
    }

    fn copy_all(&mut self, path: &Path, kind: Kind, syntax: Option<Syntax>) {
        if !kind.is_folder() {
            return self.copy(path, syntax);
        }
        self.result.folders.push(self.new_name(path));
        for name in self.bundle.files.keys() {
            let file = self.origin.join(name);
            if file.parent() == Some(path) && syntax.is_none_or(|syntax| (syntax.is_included)(&file)) {
                self.copy(&file, syntax);
            }
        }
    }

    /// Adds a file to the result, if the bundle has it. With a `syntax`, its references are followed and rewritten.
    fn copy(&mut self, path: &Path, syntax: Option<Syntax>) {
        let name = name_in(self.origin, path);
        let Some(text) = self
            .bundle
            .files
            .get(name)
            .filter(|_| self.copied.insert(name.to_owned()))
        else {
            return;
        };
        self.depth += 1;
        let text = match syntax.filter(|_| self.depth < DEPTH_MAX) {
            Some(syntax) => lines(text).flat_map(|line| self.rewrite(line, path, syntax)).collect(),
            None => text.clone(),
        };
        self.depth -= 1;
        self.result.files.insert(self.new_name(path), text);
    }

    fn rewrite(&mut self, line: &[u8], file: &Path, syntax: Syntax) -> Vec<u8> {
        let mut rewritten = line.to_vec();
        for reference in (syntax.references)(line).into_iter().rev() {
            let path = reference.resolve(self.origin, file);
            match reference.kind {
                Kind::Certificate | Kind::CertificateKey if self.drops_certificate => {
                    return [syntax.own_certificate.as_bytes(), b"# Disabled by the restore: ", line].concat();
                }
                Kind::Certificate => self.certificate = Some(path.clone()),
                Kind::CertificateKey => self.key = Some(path.clone()),
                _ => {}
            }
            let target = self.follow(&path, reference.kind, syntax);
            if reference.kind != Kind::Installed
                && target != reference.resolve(self.directory, &self.directory.join(self.new_name(file)))
            {
                let quoted = (syntax.quote)(&reference, &target.to_string_lossy());
                rewritten.splice(reference.span, quoted.into_bytes());
            }
        }
        rewritten
    }

    /// The name of a file's copy. Whatever the path is, the name stays inside the new directory.
    fn new_name(&self, path: &Path) -> PathBuf {
        let name = name_in(self.origin, path);
        if is_free(name) || path == self.origin || self.roots.iter().any(|(root, _)| name == Path::new(root)) {
            return name.to_owned();
        }
        let parts = name.components().filter(|part| matches!(part, Component::Normal(_)));
        Path::new(EXTERNAL).components().chain(parts).collect()
    }

    fn warn(&mut self, path: &Path, what: &str) {
        let warning = format!("{} {what}", path.display()).replace(char::is_control, "?");
        if !self.result.warnings.contains(&warning) {
            self.result.warnings.push(warning);
        }
    }
}

/// Whether a file of this name is inside the cluster's directory, and not in a place that Borealis uses.
pub(crate) fn is_free(name: &Path) -> bool {
    let is_plain = name.components().all(|part| matches!(part, Component::Normal(_)));
    is_plain
        && name
            .iter()
            .next()
            .is_some_and(|first| !RESERVED.iter().any(|reserved| first == *reserved))
}

fn is_readable(path: &Path) -> bool {
    access(path, Access::READ_OK).is_ok()
}

fn has_content(path: &Path, text: &[u8]) -> bool {
    let has_length = path
        .metadata()
        .is_ok_and(|file| file.is_file() && file.len() == text.len() as u64);
    has_length && std::fs::read(path).is_ok_and(|found| found == text)
}
