//! Moves an instance's files between the daemons' user and the server's.
//!
//! Invariant: no symbolic link in or below the last component of a path is followed, even if the server replaces files meanwhile.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::path::Path;

use rustix::fs::{AtFlags, CWD, Dir, FileType, Gid, Mode, OFlags, Stat, Uid, chownat, fstat, openat};
use rustix::io::Errno;
use rustix::path::Arg;

use crate::ids::{GROUP_ID, ServerUser};
use crate::library::UNMAPPED_ID;

/// Deeper folders keep their owner. This bounds the stack and the open files.
const DEPTH_MAX: usize = 64;

/// Gives a file, or a folder with its contents, to a server. Files of root keep their owner.
pub fn give_to_server(path: &Path, user: ServerUser) -> io::Result<()> {
    // Without `fs.protected_hardlinks`, a server can link any file into its folder.
    let selects = |file: &Stat| file.st_uid != user.id() && (file.st_nlink == 1 || is_folder(file));
    Ok(change(CWD, path, (user.id(), GROUP_ID), &selects, DEPTH_MAX)?)
}

/// Gives a folder to a server, without its contents.
pub fn give_folder_to_server(path: &Path, user: ServerUser) -> io::Result<()> {
    Ok(change(CWD, path, (user.id(), GROUP_ID), &is_folder, 0)?)
}

/// Gives all that servers own in a folder to this user and group.
pub fn take_from_servers(path: &Path, owner: (u32, u32)) -> io::Result<()> {
    let selects = |file: &Stat| ServerUser::from_id(file.st_uid).is_some();
    Ok(change(CWD, path, owner, &selects, DEPTH_MAX)?)
}

fn change(
    parent: BorrowedFd<'_>,
    name: impl Arg,
    (user, group): (u32, u32),
    selects: &dyn Fn(&Stat) -> bool,
    depth_left: usize,
) -> Result<(), Errno> {
    let attempt = || {
        let file = openat(
            parent,
            name,
            OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        let status = fstat(&file)?;
        if is_folder(&status) && 0 < depth_left {
            for entry in Dir::new(openat(&file, c".", OFlags::CLOEXEC, Mode::empty())?)? {
                let entry = entry?;
                if ![c".", c".."].contains(&entry.file_name()) {
                    change(file.as_fd(), entry.file_name(), (user, group), selects, depth_left - 1)?;
                }
            }
        }
        if selects(&status) {
            let chown = |user, group| chownat(&file, c"", user, Some(group), AtFlags::EMPTY_PATH);
            if status.st_gid == UNMAPPED_ID {
                // A capability applies only to a file whose group is mapped, but the owner can change the group.
                chown(None, rustix::process::getegid())?;
            }
            chown(Some(Uid::from_raw(user)), Gid::from_raw(group))?;
        }
        Ok(())
    };
    match attempt() {
        // A running server has removed the file, or its owner is outside the namespace.
        Err(Errno::NOENT | Errno::NOTDIR | Errno::PERM | Errno::ACCESS) => Ok(()),
        changed => changed,
    }
}

fn is_folder(file: &Stat) -> bool {
    FileType::from_raw_mode(file.st_mode) == FileType::Directory
}
