//! ext4 on a loop device, which can fill up, fail, become read-only and slow down.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::run_tool;

/// Sets `$device` to the name of the loop device, after checking that it is this disk's.
const FIND_DEVICE: &str = r#"device=$(basename "$(findmnt -n -o SOURCE --mountpoint "$folder")")
    test "$(cat "/sys/block/$device/loop/backing_file")" = "$image""#;
const MOUNT: &str = r#"mount -n -t ext4 -o loop,discard,errors=remount-ro "$image" "$folder""#;

/// It is mounted until it is dropped. Its logs are then left in the folder.
pub struct Ext4Disk {
    folder: PathBuf,
    is_throttled: bool,
}

impl Ext4Disk {
    /// Mounts a new disk on a folder. The test is skipped if the machine does not permit that.
    pub fn mount_if_permitted(folder: &Path, megabytes: u64) -> Option<Ext4Disk> {
        let script = format!(
            r#"mkfs.ext4 -q -m 0 -N 100000 -J size=32 "$image" {megabytes}M; {MOUNT} || {{ rm "$image"; exit 1; }}
            rmdir "$folder/lost+found"; chmod 1777 "$folder""#
        );
        let skip = |why| test_support::skip(format_args!("it needs to mount ext4 on a loop device: {why:#}"));
        shell(folder, &script).map_err(skip).ok()?;
        Some(Ext4Disk {
            folder: folder.to_owned(),
            is_throttled: false,
        })
    }

    /// Aborts the file system's journal, as an I/O error does.
    pub fn fail(&self) -> Result<()> {
        shell(
            &self.folder,
            &format!(r#"{FIND_DEVICE}; mount -n -o remount,abort "$folder" || true; ! touch "$folder/probe""#),
        )
    }

    /// Makes the file system read-only, as corruption does.
    pub fn make_read_only(&self) -> Result<()> {
        shell(
            &self.folder,
            &format!(r#"{FIND_DEVICE}; echo test >"/sys/fs/ext4/$device/trigger_fs_error"; ! touch "$folder/probe""#),
        )
    }

    /// Takes all free space, except for this much, which stays free meanwhile.
    pub fn fill(&self, remaining_megabytes: u64) -> Result<()> {
        let script = match remaining_megabytes {
            0 => r#"fallocate -l 1T "$folder/filler" || test -s "$folder/filler""#.to_owned(),
            _ => format!(
                r#"fallocate -l $(($(stat -f -c '%a * %S' "$folder") - ({remaining_megabytes} << 20))) "$folder/filler""#
            ),
        };
        shell(&self.folder, &format!("{FIND_DEVICE}; {script}"))
    }

    /// Returns that space.
    pub fn free(&self) -> Result<()> {
        Ok(std::fs::remove_file(self.folder.join("filler"))?)
    }

    /// Limits the writes a second, or ends the limit with 0. It needs the blkio controller of cgroups v1.
    pub fn throttle(&mut self, writes_count: u32) -> Result<()> {
        let script = format!(
            r#"{FIND_DEVICE}; group=/sys/fs/cgroup/blkio$(sed -n 's/.*:blkio://p' /proc/self/cgroup)
            echo "$(cat "/sys/block/$device/dev") {writes_count}" >"$group/blkio.throttle.write_iops_device""#
        );
        shell(&self.folder, &script).map(|()| self.is_throttled = 0 < writes_count)
    }

    /// Mounts it again after a failure. No process may be using it.
    pub fn repair(&self) -> Result<()> {
        let script = format!(
            r#"umount -n -l "$folder"; timeout 60 sh -c 'while losetup -j "$image" | grep -q .; do sleep 0.1; done'
            e2fsck -fy "$image" || test $? = 1; {MOUNT}"#
        );
        shell(&self.folder, &script)
    }
}

impl Drop for Ext4Disk {
    fn drop(&mut self) {
        let script = r#"(cd "$folder" && find . -type f -path '*/log/*' | tar -cf "$image.logs" -T -) || true
            umount -n -l "$folder"; rm "$image"; tar -xf "$image.logs" -C "$folder"; rm "$image.logs""#;
        let unthrottled = if self.is_throttled { self.throttle(0) } else { Ok(()) };
        if let Err(error) = unthrottled.and(shell(&self.folder, script)) {
            eprintln!("remove the disk at {}: {error:#}", self.folder.display());
        }
    }
}

fn shell(folder: &Path, script: &str) -> Result<()> {
    run_tool(
        Command::new("sh")
            .args(["-ec", script])
            .env("folder", folder)
            .env("image", folder.with_extension("ext4")),
    )
}
