//! `borealis join`.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Args;
use control_api::hosts::{PortRange, Setting, StartHost};
use control_api::membership::{HostRole, JoinOptions, TOKEN_VARIABLE};
use control_api::storage::ZONES;
use control_api::{error, word};

use super::{up, values};
use crate::session::Session;

const HELP: &str = "\
`borealis host invite` on a member prints ADDRESS and the token. The token is taken from --token, or else from the variable
BOREALIS_JOIN_TOKEN, or else from --token-file. On a host that has already joined, the command acts like `borealis up`.
If root runs it, all daemons run as the user postgres.

Examples:
  borealis join 10.1.0.1:5480 --token TOKEN --listen 10.1.0.2 --zone b
  borealis join db1 --token-file token --listen 10.1.0.3 --zone c --roles storage --disk /mnt/1 --disk /mnt/2";

#[derive(Args)]
#[command(after_help = HELP)]
pub struct JoinArguments {
    /// The name or address of a member, with the port of its gateway unless that is 5480.
    address: String,
    #[command(flatten)]
    token: TokenArguments,
    /// Addresses for other hosts and for clients: IP addresses, or * (all).
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',', required = true)]
    listen: Vec<String>,
    /// Host names or addresses that clients use. Other hosts use the first one.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    advertise: Option<Vec<String>>,
    /// The availability zone of this host.
    #[arg(long, value_parser = ZONES)]
    zone: String,
    /// What this host runs.
    #[arg(long, value_delimiter = ',', value_parser = role, default_value = "storage,compute,endpoint")]
    roles: Vec<HostRole>,
    /// The absolute directory of a storage node; repeat it for each disk [default: in the data directory]
    #[arg(long, value_name = "PATH")]
    disk: Vec<PathBuf>,
    /// The port on which other hosts reach this one [default: 5480]
    #[arg(long, value_name = "PORT")]
    gateway_port: Option<u16>,
    /// The range of the daemons' own ports, such as 20000-20099 [default: from 15000]
    #[arg(long, value_name = "FIRST-LAST", value_parser = values::ports)]
    ports: Option<PortRange>,
    /// Run database servers as users of their own, if root starts them [default: on]
    #[arg(long, value_name = "on|off", value_parser = values::on_or_off)]
    isolation: Option<bool>,
    /// Accept directories in memory (tmpfs), whose data a restart of the machine deletes.
    #[arg(long)]
    temporary: bool,
    /// Stay in the foreground; SIGTERM or Ctrl-C stops this host.
    #[arg(long)]
    foreground: bool,
}

#[derive(Args)]
pub struct TokenArguments {
    /// The join token. Other users of this machine can see it while the command runs.
    #[arg(long, conflicts_with = "token_file")]
    token: Option<String>,
    /// A file that holds the join token.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl TokenArguments {
    pub fn read(self) -> Result<Option<String>> {
        // The variable precedes the file, because root passes the token in it to an account that may not read the file.
        let variable = std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.is_empty());
        Ok(match (self.token.or(variable), self.token_file) {
            (None, Some(file)) => {
                let unreadable = || error!(InvalidArgument, "{} cannot be read", file.display());
                Some(std::fs::read_to_string(&file).with_context(unreadable)?)
            }
            (token, _) => token,
        })
    }
}

pub fn run(session: &Session, arguments: JoinArguments) -> Result<ExitCode> {
    session.refuse_idempotency_key("join")?;
    let mut settings = vec![Setting::Listen(values::list(arguments.listen))];
    settings.extend(arguments.advertise.map(values::list).map(Setting::Advertise));
    settings.extend(arguments.isolation.map(Setting::Isolation));
    let request = StartHost {
        join: Some(JoinOptions {
            address: arguments.address,
            token: arguments.token.read()?,
            roles: arguments.roles.into_iter().collect(),
            disks: arguments.disk,
        }),
        settings,
        zone: Some(arguments.zone),
        gateway_port: arguments.gateway_port,
        ports: arguments.ports,
        is_temporary: arguments.temporary,
        foreground: arguments.foreground,
        ..StartHost::default()
    };
    up::start(session, request)
}

fn role(text: &str) -> Result<HostRole, &'static str> {
    let found = HostRole::ALL.into_iter().find(|role| word(role) == text);
    found.ok_or("expected storage, compute or endpoint")
}
