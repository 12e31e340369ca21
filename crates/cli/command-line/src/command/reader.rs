//! `borealis reader`, and `borealis failover`, which promotes a reader.

mod autoscale;

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::instances::{
    AddReader, FailOver, FailedOver, ListReaders, Reader, RemoveReader, SetPromotionTier, TIER_MAX,
};
use control_api::word;

use crate::output;
use crate::session::Session;

/// The help of `reader`.
pub const HELP: &str = "\
A reader is a read replica on the writer's volume. It copies no data, and it is promoted if the writer fails. The reader endpoint
distributes new connections among the readers. A cluster can have up to 15 readers.

MariaDB's readers are not promoted. They need the binlog, so the first one restarts the writer.

Examples:
  borealis reader list
  borealis reader add --tier 0
  borealis reader autoscale 1-3 --cpu 60
  borealis reader tier reader-1 15
  borealis reader remove reader-1";

/// The help of `failover`.
pub const FAILOVER_HELP: &str = "\
This is a planned failover, also known as a switchover. A reader is promoted with its sessions and its cache, and the old writer
returns as a reader. If there is no reader, a new instance starts. The storage nodes reject the old writer from then on.
With MariaDB a new server always starts: in a new instance, or in the place of the reader that --to names.

Clients of the endpoints stay connected, and keep their settings and prepared statements. Pinned sessions, such as those with
temporary tables, are closed and can reconnect immediately.

Examples:
  borealis failover
  borealis switchover --to reader-2";

/// The subcommands of `borealis reader`.
#[derive(Subcommand)]
pub enum ReaderCommand {
    /// List the readers with their states and their replica lag.
    List,
    /// Add a reader, and wait until it accepts connections.
    Add {
        /// The promotion tier, from 0 to 15. Readers of lower tiers are promoted first [default: 1]
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..=i64::from(TIER_MAX)))]
        tier: Option<u8>,
        /// Its host [default: one in the zone with the fewest instances]
        #[arg(long, value_name = "NAME")]
        host: Option<String>,
    },
    /// Show or set how the number of readers follows the load.
    #[command(after_help = autoscale::HELP)]
    Autoscale(autoscale::AutoscaleArguments),
    /// Change an instance's promotion tier.
    Tier {
        /// The instance, such as reader-1.
        name: String,
        /// The promotion tier, from 0 to 15.
        tier: u8,
    },
    /// Remove a reader, and close its sessions.
    Remove {
        /// The reader, such as reader-1.
        name: String,
    },
}

/// Runs `borealis reader`.
pub fn run(session: &Session, command: ReaderCommand) -> Result<ExitCode> {
    match command {
        ReaderCommand::List => session.run(ListReaders, |readers| print!("{}", table(readers))),
        ReaderCommand::Add { tier, host } => session.run(AddReader { tier, host }, |added| {
            let Reader { name, identifier, .. } = &added.reader;
            println!(
                "{} follows the writer",
                output::instance_name(name, identifier.as_deref())
            );
            println!("reader endpoint:  {}", added.reader_endpoint);
        }),
        ReaderCommand::Autoscale(arguments) => autoscale::run(session, &arguments),
        ReaderCommand::Tier { name, tier } => session.run(SetPromotionTier { name, tier }, |changed| {
            println!("{} is in promotion tier {tier}", changed.name)
        }),
        ReaderCommand::Remove { name } => {
            session.run(RemoveReader { name }, |removed| println!("{} is removed", removed.name))
        }
    }
}

/// Runs `borealis failover`.
pub fn failover(session: &Session, to: Option<String>) -> Result<ExitCode> {
    session.run(FailOver { to }, print_failover)
}

fn table(readers: &[Reader]) -> String {
    let row = |reader: &Reader| {
        [
            output::instance_name(&reader.name, reader.identifier.as_deref()),
            word(&reader.state),
            word(&reader.promotion_tier),
            word(&reader.lag_ms),
            reader.address.clone(),
            reader.host.clone().unwrap_or_default(),
        ]
    };
    output::table(
        ["reader", "state", "tier", "lag ms", "address", ""],
        readers.iter().map(row),
    )
}

fn print_failover(outcome: &FailedOver) {
    let (writer, previous) = (
        output::instance_name(&outcome.writer, outcome.identifier.as_deref()),
        &outcome.previous,
    );
    let closed = match outcome.sessions_closed {
        None => "; an unknown number of sessions was closed".to_owned(),
        Some(0) => String::new(),
        Some(1) => "; 1 pinned session was closed".to_owned(),
        Some(count) => format!("; {count} pinned sessions were closed"),
    };
    let Some((paused_ms, count)) = outcome.writes_paused_ms.zip(outcome.readers_following) else {
        return println!("{writer} takes over from {previous}{closed}");
    };
    let followers = match count {
        1 => "1 reader follows".to_owned(),
        _ => format!("{count} readers follow"),
    };
    println!("{writer} is the writer now; writes were paused for {paused_ms} ms, {followers}{closed}");
}
