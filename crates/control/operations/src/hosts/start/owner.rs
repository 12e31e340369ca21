//! A cluster's directory that root copied or restored: PostgreSQL never runs as root, so the account that it runs as gets it.
//!
//! Invariant: only what is root's changes hands, and only below a directory that nobody but root can write to. Folders are entered by
//! their descriptors, and no link is followed: another user who owns a folder in there leads root nowhere.

use std::fs::File;
use std::os::fd::AsFd;
use std::path::Path;

use anyhow::{Context, Result};
use control_api::require;
use rustix::fs::{AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid, chownat, fchown, fstat, openat, statat};

const ROOT: u32 = 0;
/// Members of the group, and all other users.
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// Gives a directory of root's to an account, itself last: what breaks off is done again.
pub(super) fn hand_over(directory: &Path, user: u32, group: u32) -> Result<()> {
    let what = || format!("give {} to the account that PostgreSQL runs as", directory.display());
    let folder = File::open(directory).with_context(what)?;
    let stat = fstat(&folder).with_context(what)?;
    if stat.st_uid != ROOT {
        return Ok(());
    }
    require!(stat.st_mode & WRITABLE_BY_OTHERS == 0, PermissionDenied,
        "{} is writable by users other than root", directory.display();
        "run `chmod go-w` on it, if you trust all files in it");
    let owner = (Some(Uid::from_raw(user)), Some(Gid::from_raw(group)));
    hand_over_below(&folder, owner).with_context(what)?;
    fchown(&folder, owner.0, owner.1).with_context(what)
}

fn hand_over_below(folder: &impl AsFd, owner: (Option<Uid>, Option<Gid>)) -> std::io::Result<()> {
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        let stat = statat(folder, name, AtFlags::SYMLINK_NOFOLLOW)?;
        // One with another name elsewhere may be part of the original.
        let is_folder = FileType::from_raw_mode(stat.st_mode) == FileType::Directory;
        if stat.st_uid != ROOT || (!is_folder && 1 < stat.st_nlink) {
            continue;
        }
        if is_folder {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            hand_over_below(&openat(folder, name, flags, Mode::empty())?, owner)?;
        }
        chownat(folder, name, owner.0, owner.1, AtFlags::SYMLINK_NOFOLLOW)?;
    }
    Ok(())
}
