//! Atomic and durable replacement of a file.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{XattrFlags, fsetxattr, getxattr};
use rustix::io::Errno;

/// Who may read a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Access {
    /// The umask of the process decides.
    Default,
    /// Only the owner may read and write it (mode 0600). Use this for secrets.
    OwnerOnly,
    /// The same, unless the replaced file has an ACL, which is kept. Use this for settings that a database server reads.
    SameAcl,
}

/// Creates or replaces a file. Readers see either the old or the new contents, also after a power failure, and the new
/// contents are durable when the function returns.
///
/// The contents are first written to `NAME.next`, so calls for the same path must not overlap.
pub fn replace_file(path: &Path, contents: &[u8], access: Access) -> io::Result<()> {
    crate::reserve::with_room(|| replace(path, contents, access))
}

fn replace(path: &Path, contents: &[u8], access: Access) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".next");
    let temporary = PathBuf::from(temporary);
    // The leftover of an interrupted call may have a wider mode or be a link, so it is not reused.
    match fs::remove_file(&temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mode = match access {
        Access::Default => 0o666,
        Access::OwnerOnly | Access::SameAcl => 0o600,
    };
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(mode)
        .open(&temporary)?;
    if access == Access::SameAcl {
        copy_acl(path, &file)?;
    }
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    let directory = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

fn copy_acl(from: &Path, to: &File) -> io::Result<()> {
    const ATTRIBUTE: &str = "system.posix_acl_access";
    let mut acl = [0; 4096];
    match getxattr(from, ATTRIBUTE, &mut acl)
        .and_then(|length| fsetxattr(to, ATTRIBUTE, &acl[..length], XattrFlags::empty()))
    {
        // There is none, or it names a user who is unknown in this user namespace.
        Err(Errno::NOENT | Errno::NODATA | Errno::OPNOTSUPP | Errno::INVAL) => Ok(()),
        copied => Ok(copied?),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn directory(name: &str) -> io::Result<PathBuf> {
        let directory = std::env::temp_dir().join(format!("borealis-replace-{name}-{}", std::process::id()));
        fs::create_dir_all(&directory)?;
        Ok(directory)
    }

    #[test]
    fn an_open_file_keeps_the_old_contents_and_no_temporary_file_remains() -> io::Result<()> {
        let directory = directory("atomic")?;
        let path = directory.join("cluster.json");
        replace_file(&path, b"old", Access::Default)?;
        let opened = File::open(&path)?;
        replace_file(&path, b"new", Access::Default)?;
        assert_eq!(io::read_to_string(opened)?, "old");
        assert_eq!(fs::read(&path)?, b"new");
        assert_eq!(fs::read_dir(&directory)?.count(), 1);
        fs::remove_dir_all(directory)
    }

    #[test]
    fn a_secret_is_not_written_through_a_leftover() -> io::Result<()> {
        let directory = directory("secret")?;
        let (path, public) = (directory.join("password"), directory.join("public"));
        fs::write(&public, "public")?;
        std::os::unix::fs::symlink(&public, directory.join("password.next"))?;
        replace_file(&path, b"secret", Access::OwnerOnly)?;
        assert_eq!(fs::read(&public)?, b"public");
        assert_eq!(fs::read(&path)?, b"secret");
        assert_eq!(fs::symlink_metadata(&path)?.permissions().mode() & 0o777, 0o600);
        fs::remove_dir_all(directory)
    }
}
