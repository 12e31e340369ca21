//! `borealis host`.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::membership::{
    ChangedHost, DrainHost, DrainState, HostDrain, Invitation, InviteHost, KeepHost, ListHosts, ListedHost, RemoveHost,
    RevokeTokens, SetHostAddresses,
};
use control_api::word;

use super::values::{self, Timeout};
use crate::session::Session;
use crate::{output, owner};

/// The help of `host`.
pub const HELP: &str = "\
With a host in each of the zones a, b and c, the clusters survive the loss of any one host. Hosts are named host-1, host-2 and
so on, and these commands work on any of them.

Examples:
  borealis host invite          print the command with which another host joins
  borealis host list
  borealis host drain host-2    move its segments and instances to other hosts
  borealis host remove host-2";

const INVITE_HELP: &str = "\
This host must have been started with --listen. A token gives full access to all clusters, so treat it like a password. Only this
host accepts a token that expires; any host accepts one that does not.";

const DRAIN_HELP: &str = "\
This needs another host in the same zone. The work continues if the command is interrupted, and `borealis host keep` cancels it.";

const REMOVE_HELP: &str = "\
Drain a working host first. The segments of a lost host are rebuilt as soon as its zone has another host. The command is refused
if a write quorum or the metadata store needs the host. A removed host can only join again with an empty directory.";

const ADDRESS_HELP: &str = "\
Use this when the hosts can no longer find each other. Run the same command on each stopped host, and then `borealis up`.

Example:
  borealis host set-address host-1=192.0.2.11 host-2=192.0.2.12 host-3=192.0.2.13";

pub(super) const DEFAULT_VALID_SECONDS: u64 = 3600;

/// The subcommands of `borealis host`.
#[derive(Subcommand)]
pub enum HostCommand {
    /// Create a token, and print the command with which another host joins.
    #[command(after_help = INVITE_HELP)]
    Invite {
        /// How long the token is valid [default: 1h, or never with --reusable]
        #[arg(long, value_name = "TIME|never", value_parser = values::timeout)]
        expires: Option<Timeout>,
        /// Let any number of hosts join with the token, for example in Kubernetes.
        #[arg(long)]
        reusable: bool,
    },
    /// Invalidate all join tokens.
    RevokeTokens,
    /// List the hosts with their storage nodes and instances.
    List,
    /// Move all segments and instances away from a host.
    #[command(after_help = DRAIN_HELP)]
    Drain {
        /// The host, such as host-2.
        name: String,
        /// Return immediately; the work continues in the background.
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel `drain`: the host may receive segments and instances again.
    Keep {
        /// The host, such as host-2.
        name: String,
    },
    /// Record the hosts' new addresses, while this host is stopped.
    #[command(after_help = ADDRESS_HELP)]
    SetAddress {
        /// A host, and its IP address or DNS name.
        #[arg(required = true, value_name = "HOST=ADDRESS", value_parser = host_and_address)]
        addresses: Vec<(String, String)>,
    },
    /// Remove a drained or lost host permanently.
    #[command(after_help = REMOVE_HELP)]
    Remove {
        /// The host, such as host-2.
        name: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: HostCommand) -> Result<ExitCode> {
    match command {
        HostCommand::Invite { expires, reusable } => {
            // The metadata store would keep the result, which has the token.
            session.refuse_idempotency_key("host invite")?;
            owner::continue_as_owner(&session.directory)?;
            let default = (!reusable).then_some(DEFAULT_VALID_SECONDS);
            let request = InviteHost {
                valid_seconds: expires.map_or(default, |timeout| timeout.seconds),
                is_reusable: reusable,
            };
            session.run(request, print_invitation)
        }
        HostCommand::RevokeTokens => session.run(RevokeTokens, |_| println!("all join tokens are revoked")),
        HostCommand::List => session.run(ListHosts, |hosts| print!("{}", table(hosts))),
        HostCommand::Drain { name, no_wait } => session.run(DrainHost { name, waits: !no_wait }, print_drain),
        HostCommand::Keep { name } => session.run(KeepHost { name }, |host| println!("{} is in service", host.name)),
        HostCommand::SetAddress { addresses } => {
            owner::continue_as_owner(&session.directory)?;
            session.run(SetHostAddresses { addresses }, |all| {
                all.iter()
                    .for_each(|(name, address)| println!("{name} is at {address}"));
            })
        }
        HostCommand::Remove { name } => session.run(RemoveHost { name }, print_removal),
    }
}

fn host_and_address(text: &str) -> Result<(String, String), &'static str> {
    let (host, address) = text
        .split_once('=')
        .ok_or("expected HOST=ADDRESS, such as host-2=192.0.2.12")?;
    Ok((host.trim().to_owned(), address.trim().to_owned()))
}

pub(super) fn table(hosts: &[ListedHost]) -> String {
    let row = |host: &ListedHost| {
        let state = match (host.reachable, host.draining) {
            (false, _) if host.local => "stopped",
            (false, _) => "unreachable",
            (true, _) if host.disk_error.is_some() => "disk-failed",
            (true, true) => "draining",
            (true, false) if host.avoided => "recovering",
            (true, false) => "available",
        };
        [
            host.name.clone(),
            host.zone.clone(),
            state.to_owned(),
            host.address.clone(),
            Vec::from_iter(host.roles.iter().map(word)).join(","),
            [host.instances.as_slice(), &host.storage].concat().join(", "),
        ]
    };
    output::table(
        ["host", "zone", "state", "address", "roles", "runs"],
        hosts.iter().map(row),
    )
}

fn print_invitation(invitation: &Invitation) {
    let hosts = if invitation.reusable {
        "any number of hosts"
    } else {
        "one host"
    };
    let end = expiry(invitation);
    eprintln!(
        "Run this on the new host, and add `--listen ADDRESS --zone a|b|c`. The token admits {hosts}, and {end}."
    );
    println!("{}", invitation.command);
}

/// Completes "the token …".
pub(super) fn expiry(invitation: &Invitation) -> String {
    match invitation.valid_seconds {
        Some(seconds @ ..120) => format!("expires in {seconds} s"),
        Some(seconds) => format!("expires in {} minutes", seconds / 60),
        None => "does not expire".to_owned(),
    }
}

fn print_drain(HostDrain { name, state }: &HostDrain) {
    match state {
        DrainState::InProgress => println!("{name} is being drained; `borealis status` shows the progress"),
        DrainState::Cancelled => println!("the draining of {name} was cancelled"),
        DrainState::Completed => println!("{name} is empty; `borealis host remove {name}` removes it"),
    }
}

fn print_removal(ChangedHost { name, segments }: &ChangedHost) {
    match segments {
        0 => println!("{name} is removed"),
        _ => println!("{name} is removed; `borealis status` shows the rebuilding of its segments"),
    }
}
