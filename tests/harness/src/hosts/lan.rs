//! The bridge with its packet filter, and the state that all hosts share.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Context, Result, ensure};

use super::clients::Account;
use crate::run_tool;

/// Hosts are numbered from 1 to this.
pub const HOSTS_COUNT_MAX: u8 = 32;
/// The number in the addresses of the bridge, from which the scenario's clients connect.
pub const CLIENTS: u8 = 254;

pub struct Lan {
    pub root: PathBuf,
    pub shared_folder: PathBuf,
    /// The environment of all commands on all hosts.
    pub variables: Mutex<Vec<String>>,
    /// The superuser of the cluster that was created first.
    pub account: Mutex<Option<Account>>,
    /// The running members that serve endpoints.
    pub endpoints: Mutex<Vec<IpAddr>>,
    losses: Mutex<Vec<Loss>>,
}

/// A rule that drops packets between hosts. `None` stands for any host.
pub struct Loss {
    pub from: Option<u8>,
    pub to: Option<u8>,
    pub percent: u8,
    /// An expression of nftables that selects the packets. An empty one selects all.
    pub selector: &'static str,
}

impl Lan {
    pub fn create(root: &Path) -> Result<Lan> {
        let routes = std::fs::read_to_string("/proc/net/route")?;
        ensure!(
            routes.lines().count() <= 1,
            "this network namespace is not private: it has routes"
        );
        let shared_folder = root.join("shared");
        create_public_folder(&shared_folder)?;
        run_script(&format!(
            "ip link add lan type bridge; {}",
            interface_script("lan", CLIENTS)
        ))?;
        Ok(Lan {
            root: root.to_owned(),
            shared_folder,
            variables: Mutex::default(),
            account: Mutex::default(),
            endpoints: Mutex::default(),
            losses: Mutex::default(),
        })
    }

    pub fn account(&self) -> Result<Account> {
        locked(&self.account).clone().context("no host has run `Host::up`")
    }

    /// Replaces the rules of the packet filter in one step. Packets from and to clients do not pass it.
    pub fn change_losses(&self, change: impl FnOnce(&mut Vec<Loss>)) -> Result<()> {
        let mut losses = locked(&self.losses);
        change(&mut losses);
        let mut rules = "add table bridge lan; add chain bridge lan losses { type filter hook forward priority 0; }; \
                         flush chain bridge lan losses"
            .to_owned();
        for loss in losses.iter() {
            rules += "; add rule bridge lan losses";
            rules.extend(loss.from.map(|number| format!(" iifname port{number}")));
            rules.extend(loss.to.map(|number| format!(" oifname port{number}")));
            rules.extend((loss.percent < 100).then(|| format!(" numgen random mod 100 < {}", loss.percent)));
            rules.extend([" ", loss.selector, " drop"]);
        }
        run_tool(Command::new("nft").arg(rules))
    }

    /// Whether the host can send to no other host.
    pub fn is_isolated(&self, number: u8) -> bool {
        let isolates = |loss: &Loss| loss.percent == 100 && (loss.from, loss.to) == (Some(number), None);
        locked(&self.losses).iter().any(isolates)
    }
}

pub fn ipv4(number: u8) -> IpAddr {
    Ipv4Addr::new(192, 0, 2, number).into()
}

pub fn ipv6(number: u8) -> IpAddr {
    Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, number.into()).into()
}

/// Configures a network interface. Neighbours are static, so that a dead host is silent instead of being reported as unreachable.
pub fn interface_script(device: &str, number: u8) -> String {
    let hardware = |number: u8| format!("02:00:00:00:00:{number:02x}");
    let mut lines = vec![
        "link set lo up".to_owned(),
        format!("link set {device} address {} mtu 9000 up", hardware(number)),
        format!("address add {}/24 dev {device}", ipv4(number)),
        format!("address add {}/64 dev {device} nodad", ipv6(number)),
    ];
    for other in (1..=HOSTS_COUNT_MAX).chain([CLIENTS]).filter(|other| *other != number) {
        let entry = |address| format!("neighbour replace {address} lladdr {} dev {device}", hardware(other));
        lines.extend([ipv4(other), ipv6(other)].map(entry));
    }
    format!("echo '{}' | ip -batch -", lines.join("\n"))
}

/// Runs a shell script in the namespace of the bridge.
pub fn run_script(script: &str) -> Result<()> {
    run_tool(Command::new("sh").args(["-ec", script]))
}

/// Creates a folder in which the daemons' user can write.
pub fn create_public_folder(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path)?;
    Ok(std::fs::set_permissions(path, PermissionsExt::from_mode(0o1777))?)
}

/// The state stays readable after a failed assertion, so that the last status can be saved.
pub fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
