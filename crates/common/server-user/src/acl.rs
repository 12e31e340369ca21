//! POSIX access control lists, which open single files of the daemons to servers.
//!
//! Source: acl(5), and `linux/posix_acl_xattr.h` for the encoding.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::buffer::spare_capacity;
use rustix::fs::{XattrFlags, getxattr, setxattr};
use rustix::io::Errno;

use crate::ids::{GROUP_ID, ServerUser, USER_IDS};

const ACCESS_ATTRIBUTE: &str = "system.posix_acl_access";
const DEFAULT_ATTRIBUTE: &str = "system.posix_acl_default";
/// `XATTR_SIZE_MAX`.
const ATTRIBUTE_BYTES_MAX: usize = 64 << 10;
const VERSION: [u8; 4] = 2u32.to_le_bytes();

/// The tag and the ID of an entry. The kernel expects the entries in this order.
type Key = (u16, u32);
const OWNER: Key = (0x01, u32::MAX);
const NAMED_USER: u16 = 0x02;
const OWNING_GROUP: Key = (0x04, u32::MAX);
const NAMED_GROUP: u16 = 0x08;
const MASK: Key = (0x10, u32::MAX);
const OTHERS: Key = (0x20, u32::MAX);

/// Who gets access.
#[derive(Clone, Copy)]
pub enum Grantee {
    /// The servers of one cluster.
    Server(ServerUser),
    /// The servers of all clusters.
    AllServers,
    /// The user of this process.
    Daemons,
}

/// What they may do.
#[derive(Clone, Copy)]
pub enum Permission {
    /// Pass through a directory, without listing it.
    Search = 0o1,
    /// Read a file.
    Read = 0o4,
    /// List a directory as well.
    List = 0o5,
    /// Read and write a file, or connect to a socket.
    ReadWrite = 0o6,
    /// Create files in a directory as well.
    All = 0o7,
}

/// Adds a permission, and writes nothing if it is in effect already. A file of root is left alone, so its mode decides.
pub fn grant(path: &Path, grantee: Grantee, permission: Permission) -> io::Result<()> {
    let before = Acl::of(path)?;
    let mut after = before.clone();
    // Other users are those of removed clusters, unless the operator shares the file between clusters with links.
    if let Grantee::Server(user) = grantee
        && !path.is_symlink()
    {
        after.remove_servers_except(user);
    }
    after.add(grantee, permission);
    if after == before {
        return Ok(());
    }
    match setxattr(path, ACCESS_ATTRIBUTE, &after.encode(), XattrFlags::empty()) {
        Ok(()) | Err(Errno::PERM | Errno::ROFS | Errno::OPNOTSUPP) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Whether a permission of [`Grantee::AllServers`] is in effect.
pub fn admits_servers(path: &Path) -> io::Result<bool> {
    let acl = Acl::of(path)?;
    Ok(acl.0.get(&(NAMED_GROUP, GROUP_ID)).is_some_and(|bits| *bits != 0))
}

/// Fails with the reason if the daemons could not control the access to the files in this directory.
pub fn check_directory(path: &Path) -> io::Result<()> {
    // Users and groups outside the namespace cannot be written back, and a default ACL overrides the umask.
    let is_foreign = |(tag, id): &Key| [NAMED_USER, NAMED_GROUP].contains(tag) && !USER_IDS.contains(id);
    match attribute(path, DEFAULT_ATTRIBUTE) {
        Err(Errno::NODATA) if !Acl::of(path)?.0.keys().any(is_foreign) => Ok(()),
        Err(Errno::NODATA) | Ok(_) => Err(io::Error::other("it has a default ACL, or one for other users")),
        Err(Errno::OPNOTSUPP) => Err(io::Error::other("its file system has no POSIX ACLs")),
        Err(error) => Err(error.into()),
    }
}

fn attribute(path: &Path, name: &str) -> Result<Vec<u8>, Errno> {
    let mut bytes = Vec::with_capacity(ATTRIBUTE_BYTES_MAX);
    getxattr(path, name, spare_capacity(&mut bytes))?;
    Ok(bytes)
}

/// The permissions that are in effect. The mask is applied and left out, so that a grant never revives what `chmod` has revoked.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Acl(BTreeMap<Key, u16>);

impl Acl {
    fn of(path: &Path) -> io::Result<Acl> {
        // The mode is read first. Once another process has added an ACL, its group bits are the mask.
        let mode = path.metadata()?.mode();
        match attribute(path, ACCESS_ATTRIBUTE) {
            Err(Errno::NODATA | Errno::OPNOTSUPP) => Ok(Acl::of_mode(mode)),
            bytes => Ok(Acl::decode(&bytes?)),
        }
    }

    fn of_mode(mode: u32) -> Acl {
        let bits = |shift: u32| (mode >> shift & 0o7) as u16;
        Acl([(OWNER, bits(6)), (OWNING_GROUP, bits(3)), (OTHERS, bits(0))].into())
    }

    fn decode(bytes: &[u8]) -> Acl {
        let (entries, _) = bytes.get(VERSION.len()..).unwrap_or_default().as_chunks();
        let words = entries.iter().map(|entry| u64::from_le_bytes(*entry));
        let mut entries =
            BTreeMap::from_iter(words.map(|word| ((word as u16, (word >> 32) as u32), (word >> 16) as u16)));
        let mask = entries.remove(&MASK).unwrap_or(0o7);
        entries
            .range_mut((NAMED_USER, 0)..MASK)
            .for_each(|(_, bits)| *bits &= mask);
        Acl(entries)
    }

    fn encode(mut self) -> Vec<u8> {
        let mask = self
            .0
            .range((NAMED_USER, 0)..MASK)
            .fold(0, |mask, (_, bits)| mask | bits);
        self.0.insert(MASK, mask);
        let word = |((tag, id), bits): (Key, u16)| u64::from(tag) | u64::from(bits) << 16 | u64::from(id) << 32;
        let entries = self.0.into_iter().map(word).flat_map(u64::to_le_bytes);
        VERSION.into_iter().chain(entries).collect()
    }

    fn add(&mut self, grantee: Grantee, permission: Permission) {
        let key = match grantee {
            Grantee::Server(user) => (NAMED_USER, user.id()),
            Grantee::AllServers => (NAMED_GROUP, GROUP_ID),
            Grantee::Daemons => (NAMED_USER, rustix::process::geteuid().as_raw()),
        };
        *self.0.entry(key).or_default() |= permission as u16;
    }

    fn remove_servers_except(&mut self, user: ServerUser) {
        self.0
            .retain(|(tag, id), _| *tag != NAMED_USER || ServerUser::from_id(*id).is_none_or(|other| other == user));
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_grant_replaces_that_of_an_earlier_cluster_and_revives_nothing() -> io::Result<()> {
        let path = std::env::temp_dir().join(format!("borealis-acl-{}", std::process::id()));
        let [earlier, later] = ["earlier", "later"].map(|id| ServerUser::of_cluster(id, 0));
        fs::write(&path, "")?;
        grant(&path, Grantee::AllServers, Permission::ReadWrite)?;
        assert!(admits_servers(&path)?);
        fs::set_permissions(&path, PermissionsExt::from_mode(0o600))?;
        grant(&path, Grantee::Server(earlier), Permission::ReadWrite)?;
        grant(&path, Grantee::Server(later), Permission::Read)?;
        let mut granted = Acl::of(&path)?.0;
        granted.retain(|_, bits| *bits != 0);
        assert_eq!(granted, [(OWNER, 0o6), ((NAMED_USER, later.id()), 0o4)].into());
        fs::remove_file(path)
    }
}
