//! Makes the Debian package: `packaging PROGRAM FOLDER` writes `FOLDER/borealis_VERSION_ARCHITECTURE.deb`. Beside it
//! are a portable archive of the same files, and the program's bill of materials.
//!
//! | module | job |
//! |---|---|
//! | `documents` | what is made from the definition of the command line |
//! | `licences` | what the program is linked with |
//! | `control` | what dpkg is told |

mod control;
mod documents;
mod licences;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

/// What is installed as it stands in `tools/packaging/debian` and at the top of the sources.
const FILES: &[(&str, &str)] = &[
    (
        "usr/lib/systemd/system/borealis.service",
        include_str!("../debian/borealis.service"),
    ),
    ("usr/share/doc/borealis/copyright", include_str!("../debian/copyright")),
    ("usr/share/doc/borealis/NEWS", include_str!("../../../CHANGELOG.md")),
    ("usr/share/doc/borealis/NOTICE", include_str!("../../../NOTICE")),
];

fn main() -> Result<()> {
    let arguments: Vec<PathBuf> = std::env::args_os().skip(1).map(PathBuf::from).collect();
    let [program, folder] = arguments.as_slice() else {
        bail!("usage: packaging PROGRAM FOLDER");
    };
    let package = make(program, folder)?;
    println!("{}", package.display());
    Ok(())
}

/// Lays the package's files out below `FOLDER/tree` and packs them.
fn make(program: &Path, folder: &Path) -> Result<PathBuf> {
    fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
    let folder = fs::canonicalize(folder)?;
    let (tree, work) = (folder.join("tree"), folder.join("work"));
    for old in [&tree, &work].into_iter().filter(|old| old.exists()) {
        fs::remove_dir_all(old).with_context(|| format!("remove {}", old.display()))?;
    }
    let installed = tree.join("usr/bin/borealis");
    write(&installed, &[])?;
    // Panics name their file and line without the symbols, too.
    run(Command::new("strip")
        .arg("--strip-unneeded")
        .arg("-o")
        .args([&installed, program]))?;
    fs::set_permissions(&installed, fs::Permissions::from_mode(0o755))?;
    for (path, text) in FILES {
        write(&tree.join(path), text.as_bytes())?;
    }
    let licences = tree.join("usr/share/doc/borealis/libraries");
    let libraries = licences::libraries()?;
    write(&licences, licences::text(&libraries)?.as_bytes())?;
    documents::compress(&licences)?;
    documents::compress(&licences.with_file_name("NEWS"))?;
    let bill = serde_json::to_vec_pretty(&licences::bill(&libraries, control::VERSION))?;
    write(&folder.join(format!("borealis-{}.cdx.json", control::VERSION)), &bill)?;
    documents::write_all(&tree)?;
    control::write_all(&tree, &installed, &work)?;
    run(Command::new("dpkg-deb")
        .args(["--root-owner-group", "--build"])
        .args([&tree, &folder]))?;
    make_archive(&tree, &work, &folder)?;
    let name = format!("borealis_{}_{}.deb", control::VERSION, control::architecture()?);
    Ok(folder.join(name))
}

/// Packs `bin` and `share` for any prefix, such as `/usr/local` or `~/.local`. The service is only an example there, because it names `/usr/bin`.
fn make_archive(tree: &Path, work: &Path, folder: &Path) -> Result<()> {
    let name = format!("borealis-{}-{}-linux-gnu", control::VERSION, std::env::consts::ARCH);
    let top = work.join(&name);
    let documents = top.join("share/doc/borealis");
    write(&documents.join("LICENSE"), include_bytes!("../../../LICENSE"))?;
    write(
        &documents.join("borealis.service"),
        include_bytes!("../debian/borealis.service"),
    )?;
    run(Command::new("cp")
        .arg("-al")
        .args([tree.join("usr/bin"), tree.join("usr/share"), top]))?;
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--file"]);
    run(tar
        .arg(folder.join(format!("{name}.tar.gz")))
        .arg(name)
        .current_dir(work))
    .map(drop)
}

/// Writes a file that everybody may read, with the folders above it.
fn write(path: &Path, bytes: &[u8]) -> Result<()> {
    let folder = path.parent().context("a file has a folder")?;
    fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
    fs::write(path, bytes).with_context(|| format!("write {}", path.display()))?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o644)).with_context(|| format!("chmod {}", path.display()))
}

/// Runs a program and gives what it said.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("start {command:?}"))?;
    if !output.status.success() {
        bail!(
            "{command:?} failed ({}): {}",
            output.status,
            String::from_utf8_lossy(&output.stderr)
        );
    }
    String::from_utf8(output.stdout).with_context(|| format!("what {command:?} says"))
}
