//! What dpkg is told: the package's description, what it needs, and what happens when it comes and goes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::{documents, run, write};

/// The version of the whole project.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

const SOURCE: [(&str, &str); 2] = [
    ("debian/control", include_str!("../debian/control")),
    ("debian/changelog", include_str!("../debian/changelog")),
];
const SCRIPTS: [(&str, &str); 3] = [
    ("postinst", include_str!("../debian/postinst")),
    ("prerm", include_str!("../debian/prerm")),
    ("postrm", include_str!("../debian/postrm")),
];

/// The architecture that packages are made for here, such as `amd64`.
pub fn architecture() -> Result<String> {
    Ok(run(Command::new("dpkg").arg("--print-architecture"))?.trim().to_owned())
}

/// Writes `DEBIAN` into the package's tree, when everything else is in it. Debian's own tools, which work in a source package,
/// find out which versions of shared libraries the program needs; the folder `work` is theirs.
pub fn write_all(tree: &Path, program: &Path, work: &Path) -> Result<()> {
    let (_, changelog) = SOURCE[1];
    ensure!(
        changelog.starts_with(&format!("borealis ({VERSION})")),
        "tools/packaging/debian/changelog does not begin with version {VERSION}"
    );
    let installed = tree.join("usr/share/doc/borealis/changelog");
    write(&installed, changelog.as_bytes())?;
    documents::compress(&installed)?;

    let folder = tree.join("DEBIAN");
    for (name, script) in SCRIPTS {
        write(&folder.join(name), script.as_bytes())?;
        fs::set_permissions(folder.join(name), fs::Permissions::from_mode(0o755))
            .with_context(|| format!("chmod {name}"))?;
    }
    let sums = "find usr -type f -print0 | sort -z | xargs -0 md5sum";
    let sums = run(Command::new("sh").args(["-c", sums]).current_dir(tree))?;
    write(&folder.join("md5sums"), sums.as_bytes())?;

    for (path, text) in SOURCE {
        write(&work.join(path), text.as_bytes())?;
    }
    run(Command::new("dpkg-shlibdeps").arg("-e").arg(program).current_dir(work))?;
    run(Command::new("dpkg-gencontrol")
        .arg("-pborealis")
        .arg(format!("-P{}", tree.display()))
        .current_dir(work))?;
    Ok(())
}
