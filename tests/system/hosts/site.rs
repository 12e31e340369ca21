//! Three hosts with disks of their own, and the faults that leave a host running.

use anyhow::{Context, Result};
use harness::ext4::Ext4Disk;
use harness::hosts::{Host, Network};

pub(super) const LARGE: &str = "ip length > 1400";
/// Hosts use no other port of each other.
pub(super) const GATEWAY: &str = "tcp dport 5480";
/// The loop devices complete some thousand writes a second.
const SLOW_WRITES_PER_SECOND: u32 = 10;

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Fault {
    ClosedIncomingPort,
    ClosedOutgoingPort,
    LostLargeIncomingPackets,
    LostLargeOutgoingPackets,
    PacketLoss,
    FullDisk,
    FailedDisk,
    ReadOnlyDisk,
    SlowDisk,
}

pub(super) const FAULTS: [Fault; 9] = [
    Fault::ClosedIncomingPort,
    Fault::ClosedOutgoingPort,
    Fault::LostLargeIncomingPackets,
    Fault::LostLargeOutgoingPackets,
    Fault::PacketLoss,
    Fault::FullDisk,
    Fault::FailedDisk,
    Fault::ReadOnlyDisk,
    Fault::SlowDisk,
];

pub(super) struct Site {
    pub(super) hosts: [Host; 3],
    disks: Vec<Ext4Disk>,
    can_throttle: bool,
}

impl Site {
    /// Forms a cluster. `None` means that the test is skipped.
    pub(super) fn start(network: &Network, engine: &str, readers: &str) -> Result<Option<Site>> {
        let hosts = network.add_three_hosts()?;
        let Some(mut disks) = hosts.iter().map(Host::use_ext4).collect::<Result<Option<Vec<_>>>>()? else {
            return Ok(None);
        };
        let skip = |why| test_support::skip(format_args!("a slow disk needs to throttle a loop device: {why:#}"));
        let can_throttle = disks[0].throttle(0).map_err(skip).is_ok();
        let arguments = format!("--engine {engine} --readers {readers}");
        network.form_cluster(&hosts, &Vec::from_iter(arguments.split(' ')))?;
        Ok(Some(Site {
            hosts,
            disks,
            can_throttle,
        }))
    }

    fn disk(&mut self, host: &Host) -> Result<&mut Ext4Disk> {
        let index = self.hosts.iter().position(|one| one == host);
        Ok(&mut self.disks[index.context("an unknown host")?])
    }

    pub(super) fn inject(&mut self, host: &Host, fault: Fault) -> Result<()> {
        if matches!(fault, Fault::FullDisk | Fault::FailedDisk | Fault::ReadOnlyDisk) {
            // Any daemon may exit when it cannot write, and PostgreSQL aborts if that is its WAL.
            "agent api control etcd gateway instance proxy storage"
                .split(' ')
                .for_each(crash_check::expect_restart);
            crash_check::expect_crash("PANIC:  could not");
            crash_check::expect_crash("was terminated by signal 6");
        }
        match fault {
            Fault::ClosedIncomingPort => host.drop_incoming(GATEWAY),
            Fault::ClosedOutgoingPort => host.drop_outgoing(GATEWAY),
            Fault::LostLargeIncomingPackets => host.drop_incoming(LARGE),
            Fault::LostLargeOutgoingPackets => host.drop_outgoing(LARGE),
            Fault::PacketLoss => host.lose_packets(30),
            Fault::FullDisk => self.disk(host)?.fill(0),
            Fault::FailedDisk => self.disk(host)?.fail(),
            Fault::ReadOnlyDisk => self.disk(host)?.make_read_only(),
            Fault::SlowDisk if !self.can_throttle => Ok(()),
            Fault::SlowDisk => {
                crash_check::expect_restart(crash_check::INSTANCES);
                self.disk(host)?.throttle(SLOW_WRITES_PER_SECOND)
            }
        }
    }

    pub(super) fn repair(&mut self, host: &Host, fault: Fault) -> Result<()> {
        match fault {
            Fault::FullDisk => self.disk(host)?.free(),
            Fault::FailedDisk | Fault::ReadOnlyDisk => {
                host.kill()?;
                self.disk(host)?.repair()?;
                host.reboot()
            }
            Fault::SlowDisk if self.can_throttle => self.disk(host)?.throttle(0),
            _ => host.heal(),
        }
    }
}
