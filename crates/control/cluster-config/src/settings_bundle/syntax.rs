//! How an engine's settings files refer to other files.

use std::ffi::OsString;
use std::ops::Range;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use compute_postgresql::settings_files::normal;

/// Stands for the writer's data directory, whose real name changes with a failover.
pub const DATA_DIRECTORY: &str = "instances/writer/data";

/// The files that an engine always reads, by their names in the cluster's directory, in the order in which it reads them.
pub type Roots = [(&'static str, Syntax)];

/// The format of a settings file.
#[derive(Clone, Copy)]
pub struct Syntax {
    /// Finds the references in one line, from left to right.
    pub references: fn(&[u8]) -> Vec<Reference>,
    /// The text that replaces a reference's span so that it refers to this path.
    pub quote: fn(&Reference, &str) -> String,
    /// Whether a file in an included folder is read.
    pub is_included: fn(&Path) -> bool,
    /// The lines that make the server use the cluster's own certificate once no other is named.
    pub own_certificate: &'static str,
}

/// A path in a line of a settings file.
#[derive(Debug)]
pub struct Reference {
    /// What the path leads to.
    pub kind: Kind,
    /// What it starts from, if it is relative.
    pub base: Base,
    /// The path as it is written.
    pub path: PathBuf,
    /// Where the line has it, including any quotes.
    pub span: Range<usize>,
}

/// What a path leads to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// A file with the syntax of the one that refers to it.
    Include,
    /// An included file that may be missing.
    OptionalInclude,
    /// A folder whose settings files are all included.
    IncludeFolder,
    /// A file that refers to no others, such as a revocation list.
    File,
    /// A folder of files that refer to no others.
    Folder,
    /// The server's certificate, which is useless without its key.
    Certificate,
    /// The key of the server's certificate.
    CertificateKey,
    /// Any other key.
    Secret,
    /// A program, a library or a file of an extension. It belongs to the host and never travels.
    Installed,
}

/// What a relative path starts from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Base {
    /// The folder of the file that has the reference.
    ReferringFile,
    /// The cluster's directory.
    ClusterDirectory,
    /// The server's data directory.
    DataDirectory,
}

impl Reference {
    /// `None` if the value names no file: it is empty, or a program that is searched for.
    pub fn new(kind: Kind, base: Base, mut value: Vec<u8>, span: Range<usize>) -> Option<Reference> {
        if kind == Kind::Installed {
            value = value
                .split(|byte| b" ,:;\"".contains(byte))
                .find(|word| word.starts_with(b"/"))?
                .to_vec();
        }
        let path = PathBuf::from(OsString::from_vec(value));
        (!path.as_os_str().is_empty()).then_some(Reference { kind, base, path, span })
    }

    /// Where it leads from the `file` of the cluster in `directory`.
    pub(super) fn resolve(&self, directory: &Path, file: &Path) -> PathBuf {
        normal(&match self.base {
            Base::ReferringFile => file.with_file_name("").join(&self.path),
            Base::ClusterDirectory => directory.join(&self.path),
            Base::DataDirectory => directory.join(DATA_DIRECTORY).join(&self.path),
        })
    }
}

impl Kind {
    pub(crate) fn is_folder(self) -> bool {
        matches!(self, Kind::IncludeFolder | Kind::Folder)
    }

    pub(crate) fn is_settings(self) -> bool {
        matches!(self, Kind::Include | Kind::OptionalInclude | Kind::IncludeFolder)
    }
}

/// Each line keeps its line break.
pub(super) fn lines(text: &[u8]) -> impl Iterator<Item = &[u8]> {
    text.split_inclusive(|byte| *byte == b'\n')
}
