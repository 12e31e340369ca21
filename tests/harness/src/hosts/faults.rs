//! What can go wrong with one host: its link, its clock, its power and its disk.
//!
//! A fault that can cost the writer its lease declares that instances restart.

use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::delay_line;
use super::host::Host;
use super::lan::{Loss, locked, run_script};
use crate::ext4::Ext4Disk;
use crate::{run_tool, signal};

impl Host {
    /// Silently drops all packets from and to this host, including those of clients.
    pub fn cut(&self) -> Result<()> {
        crash_check::expect_restart(crash_check::INSTANCES);
        self.state().is_cut = true;
        run_script(&format!("ip link set port{} nomaster", self.number))
    }

    /// Silently drops all packets between this host and the other hosts. Clients still reach it.
    pub fn isolate(&self) -> Result<()> {
        self.lose_packets(100)
    }

    /// Drops a share of the packets between this host and the other hosts, in both directions.
    pub fn lose_packets(&self, percent: u8) -> Result<()> {
        crash_check::expect_restart(crash_check::INSTANCES);
        let directions = [(Some(self.number), None), (None, Some(self.number))];
        self.lan.change_losses(|losses| {
            losses.extend(directions.map(|(from, to)| Loss {
                from,
                to,
                percent,
                selector: "",
            }))
        })
    }

    /// Drops the packets to other hosts that an expression of nftables selects.
    pub fn drop_outgoing(&self, selector: &'static str) -> Result<()> {
        self.drop_selected(Some(self.number), None, selector)
    }

    /// The same for packets from other hosts.
    pub fn drop_incoming(&self, selector: &'static str) -> Result<()> {
        self.drop_selected(None, Some(self.number), selector)
    }

    fn drop_selected(&self, from: Option<u8>, to: Option<u8>, selector: &'static str) -> Result<()> {
        crash_check::expect_restart(crash_check::INSTANCES);
        self.lan.change_losses(|losses| {
            losses.push(Loss {
                from,
                to,
                percent: 100,
                selector,
            })
        })
    }

    /// Reboots a new host with a file system of its own. `None` means that the test is skipped.
    pub fn use_ext4(&self) -> Result<Option<Ext4Disk>> {
        self.kill()?;
        let disk = Ext4Disk::mount_if_permitted(&self.disk(), 8192);
        self.boot().map(|()| disk)
    }

    /// Ends every cut, partition and packet loss that names this host. A delay stays.
    pub fn heal(&self) -> Result<()> {
        let own = Some(self.number);
        self.lan
            .change_losses(|losses| losses.retain(|loss| loss.from != own && loss.to != own))?;
        if self.state().init.is_some() {
            run_script(&format!("ip link set port{} master lan", self.number))?;
            self.state().is_cut = false;
        }
        Ok(())
    }

    /// Delays the packets that this host sends to other hosts, until it is killed. Packets to clients are not delayed.
    pub fn delay(&self, delay: Duration) -> Result<()> {
        ensure!(self.state().delay_line.is_none(), "{self:?} already has a delay");
        let line = delay_line::start(&self.lan.root, |program| self.command(program), "delay", delay)?;
        self.state().delay_line = Some(line);
        let address = self.address();
        let (family, hosts) = if address.is_ipv4() {
            ("-4", "192.0.2.0/25")
        } else {
            ("-6", "2001:db8::/121")
        };
        // The host's own packets are routed into the device. When they come back, the host forwards them like a router.
        self.shell(&format!(
            "cd /proc/sys/net; echo 0 | tee ipv4/conf/*/rp_filter
             echo 1 | tee ipv4/ip_forward ipv4/conf/delay/accept_local ipv6/conf/all/forwarding
             ip link set delay mtu 9000 txqueuelen 10000 up
             ip {family} route add {hosts} dev delay src {address} table 100
             ip {family} rule add iif lo lookup 100"
        ))
        .map(drop)
    }

    /// Shifts the wall clock of the programs that start from now on. Monotonic clocks are not affected, nor are etcd and
    /// MariaDB's server, which do not use the preloaded library.
    pub fn set_clock_offset(&self, seconds: i64) -> Result<()> {
        let library = self.lan.root.join(format!("clock{seconds:+}.so"));
        if !library.exists() {
            let source = library.with_extension("c");
            std::fs::write(&source, include_str!("shifted_clock.c"))?;
            let options = ["-O", "-shared", "-fPIC", &format!("-DOFFSET={seconds}"), "-o"];
            run_tool(Command::new("cc").args(options).args([&library, &source]))?;
            std::fs::set_permissions(&library, PermissionsExt::from_mode(0o755))?;
        }
        self.state().clock = vec![format!("LD_PRELOAD={}", library.display())];
        Ok(())
    }

    /// Disconnects the host and kills all its processes. Its disk keeps even the writes that were not synced.
    pub fn kill(&self) -> Result<()> {
        let Some((mut holder, pid)) = self.state().init.take() else {
            return Ok(());
        };
        self.cut()?;
        locked(&self.lan.endpoints).retain(|address| *address != self.address());
        run_script(&format!("ip link delete port{}", self.number))?;
        signal("-KILL", &pid)?;
        holder.wait()?;
        if let Some(mut line) = self.state().delay_line.take() {
            line.wait()?;
        }
        Ok(())
    }

    /// Kills the host and erases its disk.
    pub fn destroy(&self) -> Result<()> {
        self.kill()?;
        let remains = self.disk().with_extension(format!("destroyed-{}", self.name()?));
        self.state().is_member = false;
        std::fs::rename(self.disk(), &remains)?;
        run_tool(
            Command::new("find")
                .arg(remains)
                .args(["-type", "f", "!", "-path", "*/log/*", "-delete"]),
        )?;
        super::lan::create_public_folder(&self.disk())
    }

    /// Kills the host if it is running, boots it with a healthy link, and runs `borealis up`.
    pub fn reboot(&self) -> Result<()> {
        self.kill()?;
        self.boot()?;
        self.heal()?;
        self.borealis(&["up"])?;
        self.announce_endpoint();
        Ok(())
    }
}
