//! A framework's source tree, and the virtual environment in which its tests run. Both come from PyPI.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::framework::{Framework, Release};

const PYTHON: &str = "/usr/bin/python3";
/// The settings, and the modules that record the outcomes.
const MODULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/frameworks");
const REQUIREMENTS: &str = include_str!("../../../frameworks/requirements.txt");

/// What one framework's tests need.
pub struct Packages {
    pub framework: Framework,
    /// The unpacked source distribution.
    pub tree: PathBuf,
    python: PathBuf,
}

impl Packages {
    /// Installs whatever is missing in `work`.
    pub fn provide(framework: Framework, work: &Path) -> Result<Packages> {
        let python = provide_environment(&work.join("python"))
            .context("install the drivers; mysqlclient needs libmariadb-dev, pkg-config and python3-dev")?;
        let tree = provide_tree(&framework.release(), &python, work)?;
        Ok(Packages {
            framework,
            tree,
            python,
        })
    }

    /// The environment's Python. It inherits no variable that could redirect a driver or select other tests.
    pub fn python(&self) -> Result<Command> {
        let mut command = Command::new(&self.python);
        command
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("LANG", "C.UTF-8")
            .env("PYTHONPATH", std::env::join_paths([Path::new(MODULES), &self.tree])?)
            .env("PYTHONUNBUFFERED", "1")
            // Some tests take their names or their order from sets.
            .env("PYTHONHASHSEED", "0");
        Ok(command)
    }
}

/// Returns the environment's interpreter.
fn provide_environment(folder: &Path) -> Result<PathBuf> {
    let (python, installed) = (folder.join("bin/python"), folder.join("installed.txt"));
    if !installed.exists() || fs::read_to_string(&installed)? != REQUIREMENTS {
        println!("installing the drivers in {}", folder.display());
        run(Command::new(PYTHON).args(["-m", "venv", "--clear"]).arg(folder))?;
        let wanted = folder.join("requirements.txt");
        fs::write(&wanted, REQUIREMENTS)?;
        run(Command::new(&python).args(["-m", "pip", "install", "-r"]).arg(&wanted))?;
        fs::rename(wanted, installed)?;
    }
    Ok(python)
}

/// The tree gets its name only when it is complete.
fn provide_tree(release: &Release, python: &Path, work: &Path) -> Result<PathBuf> {
    let Release { name, version, sha256 } = release;
    let stem = format!("{}-{version}", name.to_lowercase());
    let (tree, download) = (work.join(&stem), work.join(format!("{stem}.download")));
    if !tree.exists() {
        println!("fetching {name} {version}");
        fs::create_dir_all(&download)?;
        fs::write(
            download.join("pin.txt"),
            format!("{name}=={version} --hash=sha256:{sha256}\n"),
        )?;
        run(Command::new(python)
            .args([
                "-m",
                "pip",
                "download",
                "--no-deps",
                "--no-binary",
                name,
                "-r",
                "pin.txt",
            ])
            .current_dir(&download))?;
        run(Command::new("tar")
            .args(["--no-same-owner", "-xf", &format!("{stem}.tar.gz")])
            .current_dir(&download))?;
        fs::rename(download.join(&stem), &tree)?;
        fs::remove_dir_all(&download)?;
    }
    Ok(tree)
}

fn run(command: &mut Command) -> Result<()> {
    let output = command.output().with_context(|| format!("run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?}: {}",
        stock_postgresql::text(&output)
    );
    Ok(())
}
