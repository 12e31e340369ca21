//! The subcommands of `borealis global` that add and forget regions and their clusters.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::clusters::{ClusterOptions, RestoreSource};
use control_api::fail;
use control_api::membership::Invitation;
use control_api::regions::{
    AttachCluster, CreateGlobalDatabase, ForgetRegion, InviteRegion, ListPeers, ListedPeer, RegionJoinOptions,
};

use crate::command::encryption::KeyArguments;
use crate::command::join::TokenArguments;
use crate::command::restore::BackupKeyArguments;
use crate::command::stores::AccessArguments;
use crate::command::up::{self, HostArguments};
use crate::command::values::{self, Timeout};
use crate::command::{cluster, host};
use crate::session::Session;
use crate::{output, owner};

const INVITE_HELP: &str = "\
The cluster becomes a global database while it runs. This host must have been started with --listen. The new region can read every
global database of this region and of its peers, so treat the token like a password. `borealis host revoke-tokens` invalidates it.";

const JOIN_HELP: &str = "\
`borealis global invite` in the primary region prints ADDRESS and the token. The directory must be empty, and --listen is required.
The secondary starts with the primary's settings and password, and by default with its --allow and --require-tls. An interrupted
command can be repeated. Further hosts join the region with `borealis host invite`.

Examples:
  borealis global join 10.1.0.1:5480 --token TOKEN --listen 10.2.0.1
  borealis global join db1.us --token-file token --listen 10.2.0.1 --headless --key file:/keys/eu";

#[derive(Subcommand)]
pub enum RegionCommand {
    /// Create a token, and print the command with which a new region joins.
    #[command(after_help = INVITE_HELP)]
    Invite {
        /// The name of the new region, such as eu.
        #[arg(value_name = "REGION")]
        invited: String,
        /// The name of this region, if it has none yet [default: the setting api-region]
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
        /// The name of a new global database [default: that of the cluster]
        #[arg(long)]
        name: Option<String>,
        /// How long the token is valid [default: 1h]
        #[arg(long, value_name = "TIME|never", value_parser = values::timeout)]
        expires: Option<Timeout>,
    },
    /// Create a secondary region in an empty directory, and start it.
    #[command(after_help = JOIN_HELP)]
    Join(Box<JoinArguments>),
    /// Make a cluster a global database, to which peer regions can attach secondaries.
    Create {
        /// The name of the global database [default: that of the cluster]
        name: Option<String>,
        /// The name of this region, if it has none yet [default: the setting api-region]
        #[arg(long, value_name = "NAME")]
        region: Option<String>,
    },
    /// Create an additional cluster as a secondary of a peer region's global database.
    Attach(Box<AttachArguments>),
    /// List the peer regions and their global databases.
    Peers,
    /// End the peering with a region that shares no global database with this one.
    Forget {
        /// The other region.
        region: String,
    },
}

#[derive(Args)]
pub struct JoinArguments {
    /// A host of the primary region, with the port of its gateway unless that is 5480.
    address: String,
    #[command(flatten)]
    token: TokenArguments,
    /// Run no reader, only the storage.
    #[arg(long, conflicts_with = "readers")]
    headless: bool,
    /// Return once the region runs; the seeding continues in the background.
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    host: HostArguments,
    #[command(flatten, next_help_heading = "Encryption in this region")]
    master: KeyArguments,
    #[command(flatten, next_help_heading = "Seeding from a backup")]
    backup: BackupArguments,
}

#[derive(Args)]
struct BackupArguments {
    /// Restore the primary's backup, or a copy of it, so that only newer changes cross the link.
    #[arg(long, value_name = "URL", conflicts_with_all = ["no_wait", "foreground"])]
    from_backup: Option<String>,
    #[command(flatten)]
    key: BackupKeyArguments,
    #[command(flatten)]
    access: AccessArguments,
}

impl BackupArguments {
    fn source(self) -> Result<Option<RestoreSource>> {
        if self.from_backup.is_none() {
            return match self
                .key
                .options()
                .and(Some("--backup-key"))
                .into_iter()
                .chain(self.access.given())
                .next()
            {
                Some(option) => fail!(InvalidArgument, "{option} applies only with --from-backup"),
                None => Ok(None),
            };
        }
        Ok(Some(RestoreSource {
            url: self.from_backup,
            link: None,
            at: None,
            snapshot: None,
            // The region must survive the loss of the primary's store.
            fetch_first: true,
            backup_key: self.key.options(),
            store: self.access.options()?,
        }))
    }
}

#[derive(Args)]
pub struct AttachArguments {
    /// The name of the global database.
    name: String,
    /// The name of the new cluster [default: that of the global database]
    #[arg(long = "as", value_name = "CLUSTER")]
    cluster_name: Option<String>,
    /// The port of its cluster endpoint [default: the next free one]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Run no reader, only the storage.
    #[arg(long)]
    headless: bool,
    #[command(flatten)]
    master: KeyArguments,
}

pub fn run(session: &Session, command: RegionCommand) -> Result<ExitCode> {
    if !matches!(command, RegionCommand::Join(_)) {
        owner::continue_as_owner(&session.directory)?;
    }
    match command {
        RegionCommand::Invite {
            invited,
            region,
            name,
            expires,
        } => {
            // The metadata store would keep the result, which has the token.
            session.refuse_idempotency_key("global invite")?;
            let request = InviteRegion {
                name: invited,
                database: CreateGlobalDatabase { name, region },
                valid_seconds: expires.map_or(Some(host::DEFAULT_VALID_SECONDS), |timeout| timeout.seconds),
            };
            session.run(request, print_invitation)
        }
        RegionCommand::Join(arguments) => join(session, *arguments),
        RegionCommand::Create { name, region } => session.run(CreateGlobalDatabase { name, region }, |database| {
            println!(
                "{} is a global database, and {} is its primary region",
                database.name, database.primary
            )
        }),
        RegionCommand::Attach(arguments) => attach(session, *arguments),
        RegionCommand::Peers => session.run(ListPeers, |peers| print_peers(peers)),
        RegionCommand::Forget { region } => session.run(ForgetRegion { name: region }, |region| {
            println!("{} is no longer a peer", region.name)
        }),
    }
}

fn join(session: &Session, arguments: JoinArguments) -> Result<ExitCode> {
    session.refuse_idempotency_key("global join")?;
    let mut request = arguments.host.into_request();
    request.readers = request.readers.or(arguments.headless.then_some(0));
    request.creation.encryption = arguments.master.options();
    request.region_join = Some(RegionJoinOptions {
        address: arguments.address,
        token: arguments.token.read()?,
        waits: !arguments.no_wait,
        backup: arguments.backup.source()?,
    });
    up::start(session, request)
}

fn attach(session: &Session, arguments: AttachArguments) -> Result<ExitCode> {
    let request = AttachCluster {
        options: ClusterOptions {
            name: arguments.cluster_name.unwrap_or(arguments.name.clone()),
            port: arguments.port,
            encryption: arguments.master.options(),
        },
        database: arguments.name,
        is_headless: arguments.headless,
    };
    session.run(request, cluster::print_created)
}

fn print_invitation(invitation: &Invitation) {
    let end = host::expiry(invitation);
    eprintln!(
        "Run this on the first host of the new region, and add `--listen ADDRESS`. The token works once, and {end}."
    );
    println!("{}", invitation.command);
}

fn print_peers(peers: &[ListedPeer]) {
    let row = |peer: &ListedPeer| {
        let databases = peer
            .databases
            .iter()
            .map(|one| format!("{} (primary: {})", one.name, one.primary));
        [
            peer.name.clone(),
            peer.problem.as_ref().map_or("available", |_| "unreachable").to_owned(),
            peer.addresses.join(", "),
            Vec::from_iter(databases).join(", "),
        ]
    };
    print!(
        "{}",
        output::table(
            ["REGION", "STATE", "GATEWAYS", "GLOBAL DATABASES"],
            peers.iter().map(row)
        )
    );
    peers
        .iter()
        .flat_map(|peer| &peer.problem)
        .for_each(|problem| println!("{problem}"));
}
