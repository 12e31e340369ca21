//! ext4 on a loop device over the file of a disk server.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use harness::new_directory;

use super::disk_server::BURST_SECONDS;
use crate::system::output_of;

/// So many `dd` run at once to saturate a disk.
const PROBES_COUNT: f64 = 8.0;

/// The limits of a disk, for reads and writes together.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Limit {
    /// The same disks without a limit.
    None,
    /// The baseline of Amazon EBS gp3.
    Gp3,
    /// Azure's Premium SSD P10, without bursting.
    P10,
}

impl Limit {
    /// What the report calls it.
    pub fn name(self) -> &'static str {
        match self {
            Limit::None => "no limit",
            Limit::Gp3 => "gp3 (3,000 IOPS, 125 MiB/s)",
            Limit::P10 => "P10 (500 IOPS, 100 MB/s)",
        }
    }

    /// Requests and bytes a second.
    pub fn rates(self) -> [f64; 2] {
        match self {
            Limit::None => [f64::INFINITY; 2],
            Limit::Gp3 => [3000.0, f64::from(125 << 20)],
            Limit::P10 => [500.0, 100e6],
        }
    }

    /// Measures with `dd` which rates a disk with this limit delivers, and fails if they are too high.
    pub fn verify(self) -> Result<[f64; 2]> {
        let mut disk = LimitedDisk::mount(&new_directory("probe"))?;
        disk.limit(self)?;
        let measure = |block_bytes: u32, blocks_a_second: f64| {
            let count = (blocks_a_second / PROBES_COUNT).round();
            let dd =
                format!(r#"dd if=/dev/zero oflag=direct bs={block_bytes} count={count} of="$folder/{block_bytes}-%""#);
            let began = Instant::now();
            disk.shell(&format!("seq {PROBES_COUNT} | xargs -P0 -I% {dd}"))?;
            let rate = PROBES_COUNT * count / (began.elapsed().as_secs_f64() + BURST_SECONDS);
            ensure!(rate < 1.02 * blocks_a_second, "{} does not bind", self.name());
            Ok(rate)
        };
        let ([requests, bytes], mebibyte) = (self.rates(), f64::from(1 << 20));
        Ok([measure(4096, requests)?, measure(1 << 20, bytes / mebibyte)? * mebibyte])
    }
}

/// It is mounted until it is dropped, and has no limit at first.
pub struct LimitedDisk {
    folder: PathBuf,
    file: PathBuf,
    server: Child,
}

impl LimitedDisk {
    /// Moves a folder to a new disk. No process may be working in it.
    pub fn mount(folder: &Path) -> Result<LimitedDisk> {
        let file = new_directory("disk").join("image");
        let mut server = Command::new(std::env::current_exe()?);
        let server = server
            .arg("serve-disk")
            .arg(&file)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()?;
        let mut disk = LimitedDisk {
            folder: folder.to_owned(),
            file,
            server,
        };
        disk.limit(Limit::None)?;
        // Cloud disks have no volatile cache, so the kernel sends them no flushes. `nobarrier` has the same effect.
        disk.shell(
            r#"mkfs.ext4 -q -F -m 0 -E nodiscard,lazy_itable_init=1,lazy_journal_init=1 "$file"
            mv "$folder" "$file.contents"
            mkdir "$folder"
            mount -n -t ext4 -o loop,noatime,nobarrier,noinit_itable "$file" "$folder"
            losetup --direct-io=on "$(findmnt -n -o SOURCE "$folder")"
            rmdir "$folder/lost+found"
            cp -a "$file.contents/." "$folder"
            rm -r "$file.contents""#,
        )?;
        Ok(disk)
    }

    fn shell(&self, script: &str) -> Result<String> {
        output_of(
            Command::new("sh")
                .args(["-ec", script])
                .env("file", &self.file)
                .env("folder", &self.folder),
        )
    }

    /// Where it is mounted.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Sets the limit. Returns the requests and bytes that the disk has served so far.
    pub fn limit(&mut self, limit: Limit) -> Result<[f64; 2]> {
        let [requests, bytes] = limit.rates();
        let input = self.server.stdin.as_mut().context("the server's input")?;
        input.write_all(format!("{requests} {bytes}\n").as_bytes())?;
        let mut line = String::new();
        BufReader::new(self.server.stdout.as_mut().context("the server's output")?).read_line(&mut line)?;
        let (requests, bytes) = line.trim().split_once(' ').context("a disk's server has exited")?;
        Ok([requests.parse()?, bytes.parse()?])
    }
}

impl Drop for LimitedDisk {
    fn drop(&mut self) {
        // The loop device detaches itself when it is unmounted.
        if let Err(error) = self.shell(r#"umount -n "$folder"; umount -n -l "$file"; rm "$file""#) {
            eprintln!(
                "{} stays mounted until the end of the run: {error:#}",
                self.folder.display()
            );
        }
        if let Err(error) = self.server.wait() {
            eprintln!("wait for a disk's server: {error}");
        }
    }
}
