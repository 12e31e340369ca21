//! What a cluster runs: this program and its libraries for the engines, as copies in the cluster's directory. They stay as they are when
//! another version is installed, so that daemons that start again meet their like, until the next `up` or `upgrade`.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use control_api::require;
use rustix::fs::{Mode, OFlags, ResolveFlags, StatVfsMountFlags, openat2, statvfs};

use cluster_config::installed::{Installed, Libraries, has_library, library_path};
use cluster_records::engine_name::Series;
use cluster_records::files::{make_folder, remove_file};
use cluster_records::layout::{Layout, write_atomically};
use cluster_records::programs::Programs;

/// In a cluster's directory.
const PROGRAM: &str = "bin/borealis";
/// Bytes that are compared at once.
const PIECE_BYTES: usize = 128 << 10;

/// The program that a cluster's daemons are.
pub(super) fn program(layout: &Layout) -> PathBuf {
    layout.directory().join(PROGRAM)
}

/// Refuses a directory from which the program and the libraries could not run. The directory need not exist yet.
pub(super) fn require_executable_mount(layout: &Layout, libraries: Libraries) -> Result<()> {
    for name in libraries
        .built()
        .map(|(series, _)| library_path(series))
        .chain([PROGRAM.to_owned()])
    {
        let path = layout.directory().join(name);
        let mount = path.ancestors().find_map(|ancestor| statvfs(ancestor).ok());
        require!(mount.is_none_or(|mount| !mount.f_flag.contains(StatVfsMountFlags::NOEXEC)), PermissionDenied,
            "{} is on a file system that is mounted noexec, but a cluster runs its programs from its directory",
            layout.directory().display();
            "choose another directory with --dir, or bind-mount this one onto itself and remount it with `-o remount,bind,exec`");
    }
    Ok(())
}

/// Refuses a program that would remove the library of one of the directory's clusters.
pub(crate) fn require_libraries(home: &Layout, libraries: Libraries) -> Result<()> {
    let installed = Installed::for_start(home, libraries)?;
    for (layout, cluster) in home.clusters()? {
        if cluster.exists() && has_library(home, cluster.series()) {
            installed
                .require_library(cluster.series())
                .with_context(|| format!("the cluster {}", layout.name()))?;
        }
    }
    Ok(())
}

/// Puts the libraries into the cluster's directory, unless they are there: syncs of a start would wait for the disk to take them. Additional clusters may
/// have any engine.
pub(crate) fn install_libraries(layout: &Layout, libraries: Libraries) -> Result<()> {
    for series in Series::all() {
        let path = layout.directory().join(library_path(series));
        let Some((_, library)) = libraries.built().find(|(built, _)| *built == series) else {
            // The library of another build does not fit these daemons.
            remove_file(&path)?;
            continue;
        };
        if !File::open(&path)
            .and_then(|file| is_same(file, library))
            .unwrap_or(false)
        {
            path.parent().map_or(Ok(()), make_folder)?;
            write_atomically(&path, library)?;
        }
    }
    Ok(())
}

/// Installs the libraries and the running program. This ends an upgrade that was interrupted.
pub(super) fn install(layout: &Layout, libraries: Libraries) -> Result<()> {
    install_libraries(layout, libraries)?;
    Programs::of(layout).finish()?;
    let running = std::env::current_exe().context("the program's own path")?;
    let program = program(layout);
    if has_program(layout, &running, rustix::process::geteuid().as_raw()) {
        return Ok(());
    }
    let folder = program.parent().context("a program is in a folder")?;
    fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
    let next = program.with_extension("next");
    fs::copy(&running, &next).with_context(|| format!("copy {} to {}", running.display(), next.display()))?;
    fs::rename(&next, &program).with_context(|| format!("rename {}", next.display()))
}

/// Whether the cluster has the `running` program already, for this user to run; a copy that cannot be read does not count. Root asks this
/// of another user's directory, so no link is followed and only that user's plain file is read.
pub(super) fn has_program(layout: &Layout, running: &Path, user: u32) -> bool {
    let compare = || -> io::Result<bool> {
        let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let directory = File::open(layout.directory())?;
        let copy = File::from(openat2(
            directory,
            PROGRAM,
            flags,
            Mode::empty(),
            ResolveFlags::NO_SYMLINKS,
        )?);
        let facts = copy.metadata()?;
        let runs = facts.is_file() && facts.uid() == user && Mode::from_raw_mode(facts.mode()).contains(Mode::XUSR);
        Ok(runs && is_same(copy, File::open(running)?)?)
    };
    running == program(layout) || compare().unwrap_or(false)
}

fn is_same(mut copy: File, mut original: impl Read) -> io::Result<bool> {
    let [mut expected, mut found] = [(); 2].map(|()| vec![0; PIECE_BYTES]);
    while let count @ 1.. = original.read(&mut expected)? {
        copy.read_exact(&mut found[..count])?;
        if found[..count] != expected[..count] {
            return Ok(false);
        }
    }
    Ok(copy.read(&mut found)? == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_very_same_program_stays() -> Result<()> {
        let layout = Layout::new(std::env::temp_dir().join(format!("borealis-installation-{}", std::process::id())));
        let (running, copy) = (layout.directory().join("running"), program(&layout));
        let (bytes, user) = (vec![7; 2 * PIECE_BYTES + 1], rustix::process::geteuid().as_raw());
        fs::create_dir_all(layout.directory().join("bin"))?;
        fs::write(&running, &bytes)?;
        assert!(!has_program(&layout, &running, user), "it is missing");
        fs::write(&copy, &bytes)?;
        assert!(!has_program(&layout, &running, user), "it cannot be run");
        rustix::fs::chmod(&copy, Mode::RWXU)?;
        for (end, stays) in [(&[][..], false), (&[7, 7], false), (&[8], false), (&[7], true)] {
            fs::write(&copy, [&bytes[1..], end].concat())?;
            assert_eq!(has_program(&layout, &running, user), stays, "{end:?}");
        }
        assert!(!has_program(&layout, &running, user + 1), "it is another user's");
        fs::rename(&copy, &running)?;
        std::os::unix::fs::symlink(&running, &copy)?;
        assert!(!has_program(&layout, &running, user), "it is a link");
        Ok(fs::remove_dir_all(layout.directory())?)
    }
}
