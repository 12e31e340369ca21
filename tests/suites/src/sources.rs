//! Where the suites come from: a source tree of PostgreSQL, and the one library that is compiled from it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use stock_postgresql::Major;

use crate::older_server;
use crate::server::{as_postgres, make_folder};

const DEBIAN: &str = "[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian";
/// Libraries of contrib that the regression suite loads beside its own.
const TRIGGER_LIBRARIES: [&str; 2] = ["autoinc.so", "refint.so"];
const HOW_TO_GET_THEM: &str = "give a source tree of PostgreSQL: make regression ARGUMENTS='--source DIR'
(unpacked from https://ftp.postgresql.org/pub/source/, of the major version under test)";

/// A source tree, copied to where the servers' user can read it.
pub struct Sources {
    folder: PathBuf,
}

impl Sources {
    /// Copies what the suites need out of `given`, or else out of Debian's source package, into `work`.
    pub fn obtain(given: Option<&Path>, work: &Path) -> Result<Sources> {
        let tree = match given {
            Some(tree) => tree.to_owned(),
            None => from_debian(&work.join("source-package"))?,
        };
        ensure!(
            tree.join("src/test/regress/parallel_schedule").exists(),
            "{} holds no sources of PostgreSQL; {HOW_TO_GET_THEM}",
            tree.display()
        );
        let sources = Sources {
            folder: work.join("sources"),
        };
        make_folder(&sources.folder)?;
        for (from, to) in [
            ("src/test/regress", "regress"),
            ("src/test/isolation", "isolation"),
            ("contrib", "contrib"),
        ] {
            run(Command::new("cp")
                .arg("-rT")
                .arg(tree.join(from))
                .arg(sources.folder.join(to)))?;
        }
        older_server::adapt(&tree, &sources.regress(), &sources.isolation())?;
        sources.compile()?;
        run(Command::new("chmod").args(["-R", "a+rX"]).arg(&sources.folder))?;
        Ok(sources)
    }

    /// The regression suite's own library, and those it borrows from contrib, in one folder.
    fn compile(&self) -> Result<()> {
        let libraries = self.libraries();
        std::fs::create_dir_all(&libraries).with_context(|| format!("make {}", libraries.display()))?;
        let mut compiler =
            stock_postgresql::library_compiler(&self.regress().join("regress.c"), &libraries.join("regress.so"));
        // The library of 15 relies on an include that the headers of 16 have dropped.
        compiler.args(["-include", "postgres.h", "-include", "utils/array.h"]);
        run(compiler.arg("-O1").args(older_server::missing_macros()?))?;
        run(Command::new("cc")
            .args(["-fPIC", "-shared", "-o"])
            .arg(self.by_port())
            .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/src/by_port.c")))?;
        for library in TRIGGER_LIBRARIES {
            let installed = stock_postgresql::folder("--pkglibdir").join(library);
            std::fs::copy(&installed, libraries.join(library))
                .with_context(|| format!("copy {}", installed.display()))?;
        }
        Ok(())
    }

    /// A library with which the isolation suite knows its sessions by their ports.
    pub fn by_port(&self) -> PathBuf {
        self.libraries().join("by_port.so")
    }

    /// The regression suite.
    pub fn regress(&self) -> PathBuf {
        self.folder.join("regress")
    }

    /// The isolation suite.
    pub fn isolation(&self) -> PathBuf {
        self.folder.join("isolation")
    }

    /// Compiled libraries.
    pub fn libraries(&self) -> PathBuf {
        self.folder.join("libraries")
    }

    /// Every module of contrib, by name.
    pub fn contrib(&self) -> Result<Vec<PathBuf>> {
        let mut modules = Vec::new();
        for entry in std::fs::read_dir(self.folder.join("contrib"))? {
            let folder = entry?.path();
            if folder.join("Makefile").exists() {
                modules.push(folder);
            }
        }
        modules.sort();
        Ok(modules)
    }
}

/// Debian's source package, as upstream released it: Debian's patches change no suite.
fn from_debian(folder: &Path) -> Result<PathBuf> {
    make_folder(folder)?;
    download(folder).context(HOW_TO_GET_THEM)?;
    let mut archive = None;
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.to_string_lossy().contains(".orig.tar.") {
            archive = Some(path);
        }
    }
    let archive = archive.with_context(|| format!("no .orig.tar among the source package; {HOW_TO_GET_THEM}"))?;
    let tree = folder.join("tree");
    make_folder(&tree)?;
    run(Command::new("tar")
        .args(["--strip-components=1", "-xf"])
        .arg(&archive)
        .arg("-C")
        .arg(&tree))?;
    Ok(tree)
}

/// Uses package lists of its own, because each release of Debian has one major version.
fn download(folder: &Path) -> Result<()> {
    let (release, package) = match stock_postgresql::major() {
        // No release of Debian has 16. Stock 16 gives the answers to compare with.
        Major::V15 | Major::V16 => ("bookworm", "postgresql-15"),
        Major::V17 => ("trixie", "postgresql-17"),
        Major::V18 => ("forky", "postgresql-18"),
    };
    println!("the suites are those of Debian's {package}");
    let folder = folder.canonicalize()?;
    std::fs::write(
        folder.join("sources.list"),
        format!("deb-src {DEBIAN} {release} main\n"),
    )?;
    std::fs::create_dir_all(folder.join("lists/partial"))?;
    let options = [
        ("Etc::SourceList", "sources.list"),
        ("Etc::SourceParts", "lists"),
        ("State::Lists", "lists"),
        ("Cache", "lists"),
    ];
    let options = options.map(|(name, path)| format!("-oDir::{name}={}", folder.join(path).display()));
    for arguments in [&["update"][..], &["source", "--download-only", package]] {
        run(Command::new("apt-get")
            .args(&options)
            .args(arguments)
            .current_dir(&folder))?;
    }
    Ok(())
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// `pg_regress`, which comes with the server's headers.
pub(crate) fn regress_program() -> Command {
    test_program("regress/pg_regress")
}

/// `pg_isolation_regress`, beside the `isolationtester` that it starts.
pub(crate) fn isolation_program() -> Command {
    test_program("isolation/pg_isolation_regress")
}

fn test_program(path: &str) -> Command {
    let programs = stock_postgresql::folder("--pkglibdir").join("pgxs/src/test");
    as_postgres(&programs.join(path).to_string_lossy())
}
