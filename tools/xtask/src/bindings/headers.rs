//! The server headers of one build of PostgreSQL, and their translation by `bindgen`.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fmt, fs};

use anyhow::{Context, Result, ensure};
use pg_programs::Major;

const OPTIONS: [&str; 5] = [
    "--no-rustfmt-bindings",
    "--no-layout-tests",
    "--no-doc-comments",
    "--no-derive-debug",
    "--default-enum-style=moduleconsts",
];

pub struct Headers {
    folder: PathBuf,
    pub major: u32,
    /// Such as 17.10.
    pub version: String,
}

impl Headers {
    /// The headers in these folders. Without a folder: Debian's, and those beside other installed programs.
    pub fn find(folders: &[&str]) -> Result<Vec<Headers>> {
        let mut folders = Vec::from_iter(folders.iter().map(PathBuf::from));
        if folders.is_empty() {
            let programs = pg_programs::discover().into_values();
            folders.extend(Major::ALL.map(|major| format!("/usr/include/postgresql/{major}/server").into()));
            folders.extend(programs.map(|folder| folder.with_file_name("include/server")));
            folders.retain(|folder| folder.join("postgres.h").exists());
        }
        ensure!(!folders.is_empty(), "no server headers of PostgreSQL are installed");
        folders.into_iter().map(Headers::open).collect()
    }

    fn open(folder: PathBuf) -> Result<Headers> {
        let file = folder.join("pg_config.h");
        let text = fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        let number = text
            .lines()
            .find_map(|line| line.strip_prefix("#define PG_VERSION_NUM "));
        let number: u32 = number.context("pg_config.h names no version")?.parse()?;
        let (major, minor) = (number / 10_000, number % 10_000);
        ensure!(
            Major::from_number(major).is_some(),
            "PostgreSQL {major} is not supported"
        );
        Ok(Headers {
            folder,
            major,
            version: format!("{major}.{minor}"),
        })
    }

    pub fn read(&self, name: &str) -> Result<String> {
        fs::read_to_string(self.folder.join(name)).with_context(|| format!("read {name} of {self}"))
    }

    /// Everything that the header `list` includes, in Rust. That takes seconds, so the result is cached.
    pub fn translate(&self, list: &Path) -> Result<String> {
        let cache = env::home_dir()
            .context("no home directory")?
            .join(".cache/borealis-bindings");
        let mut key = DefaultHasher::new();
        (OPTIONS, fs::read(list)?, self.read("pg_config.h")?).hash(&mut key);
        let cached = cache.join(format!("{}-{:016x}.rs", self.version, key.finish()));
        if !cached.exists() {
            // conda-forge builds with a glibc that still has this header.
            fs::create_dir_all(&cache).and_then(|()| fs::write(cache.join("xlocale.h"), ""))?;
            let unfinished = cached.with_extension(std::process::id().to_string());
            let mut bindgen = Command::new("bindgen");
            bindgen.arg(list).args(OPTIONS).arg("-o").arg(&unfinished);
            bindgen.args(["--", "-w", "-D_GNU_SOURCE"]);
            for folder in [&self.folder, &self.folder.join(".."), &cache] {
                bindgen.arg("-I").arg(folder);
            }
            let status = bindgen
                .status()
                .context("run bindgen (`cargo xtask dependencies` installs it)")?;
            ensure!(status.success(), "bindgen cannot translate {self}");
            fs::rename(unfinished, &cached)?;
        }
        Ok(fs::read_to_string(cached)?)
    }
}

impl fmt::Display for Headers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "PostgreSQL {} in {}", self.version, self.folder.display())
    }
}
