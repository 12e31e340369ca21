//! `borealis clone`: a further cluster that begins with the layers of another one.

use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use compute::fork::Forking;
use jiff::Timestamp;

use super::cluster::{self, MakingArguments};
use super::moment::{self, Moment, of_micros, shown};
use super::places::Places;
use cluster_config::layout::Layout;
use cluster_config::setup::further::check_name;

const HELP: &str = "\
A clone has everything that was committed in the original, and its settings; unlogged tables are empty. Nothing is copied: on each
storage node both name the same files, and only what either changes takes more disk. From then on they are free of each other. The
clone has an endpoint and a superuser's password of its own, and `--cluster NAME` names it to every command.

Examples:
  borealis clone staging
  borealis clone before --at 10m            as it was ten minutes ago
  borealis clone test --from staging
  borealis psql --cluster staging";

/// Arguments of `borealis clone`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct CloneArguments {
    #[command(flatten)]
    making: MakingArguments,
    /// The original [default: main]
    #[arg(long, value_name = "CLUSTER")]
    from: Option<String>,
    /// A time, an age or an LSN within the original's retention window [default: now]
    #[arg(long, value_name = "TIME|LSN", value_parser = moment::parse, allow_hyphen_values = true)]
    at: Option<Moment>,
}

/// Does it.
pub fn run(layout: &Layout, arguments: CloneArguments) -> Result<ExitCode> {
    let original = layout.named(arguments.from.as_deref().unwrap_or(layout.name()))?;
    check_name(layout, &arguments.making.name)?;
    super::block_on(async {
        let (now, places) = (Timestamp::now(), Places::of(&original).await?);
        let (history, flush) = match &arguments.at {
            Some(moment) => places.find(moment).await?,
            None => (&places.present, places.end_of(&places.present).await?),
        };
        let at = match arguments.at {
            Some(Moment::Time { at, .. }) => at,
            Some(Moment::Lsn(_)) => of_micros(flush.written_at_us),
            None => now,
        };
        let origin = format!("{} was at {}", original.name(), shown(at));
        let share = async |forking: &mut Forking<'_>| {
            if arguments.at.is_some() {
                forking.note_earlier_state();
            }
            let (source, placed) = (&history.descriptor, &places.present.descriptor);
            Ok(forking.share(source, placed, flush.end, None).await.map(drop)?)
        };
        cluster::make(&original, &arguments.making, origin, None, share).await
    })?;
    Ok(ExitCode::SUCCESS)
}
