//! `borealis backup`: the cluster's continuous backup.

mod integrity;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail};
use clap::{Args, Subcommand};
use jiff::{SignedDuration, Timestamp};
use object_store::Location;
use supervision::Process;
use units::ByteCount;

use super::moment::{age, shown};
use super::stores::{self, AccessArguments};
use super::{block_on, done, order, values};
use backup_service::questions::ask;
use backup_service::{NAME, config};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::surface::backup::{Backup, BackupSettings, Question, Report, Span, Sparing};
use cluster_config::surface::order::{Order, Verb};

/// For how long every second can be kept.
pub const KEEP_SECONDS_MAX: u64 = 35 * 86_400;
const KEEP_SECONDS_USUAL: u64 = 7 * 86_400;
const EVERY_SECONDS_MAX: u64 = 3600;
const EVERY_SECONDS_USUAL: u64 = 30;
/// The usual backlog is this part of the smallest disk.
const BACKLOG_SHARE: u64 = 10;
const BACKLOG_BYTES_MIN: u64 = 1 << 20;
/// How long `backup to` waits for the first word of the backup process.
const START_LIMIT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(20);

/// Of `backup`.
pub const HELP: &str = "\
A process of its own puts the volume into a bucket or a folder, and then what changes; commits never wait for it. Any second of
the time that is kept can be restored, also when nothing but the store is left. A bucket's credentials come from
AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a file or a profile, and are kept in the cluster's directory for its owner alone.
With --credential-source they are renewed instead. If the URL is unchanged, omitted options keep their values.

Examples:
  borealis backup to s3://backups/shop --keep 7d
  borealis backup to s3://backups/shop --credential-source instance --sse kms
  borealis backup to file:///mnt/backups/shop
  borealis backup                           what can be restored, and what fails
  borealis backup verify
  borealis restore before --at 14:03:07";

/// Arguments of `borealis backup`.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BackupArguments {
    /// As JSON, for scripts.
    #[arg(long)]
    json: bool,
    #[command(subcommand)]
    what: Option<BackupCommand>,
}

#[derive(Subcommand)]
enum BackupCommand {
    /// Back the cluster up there from now on, or change how.
    #[command(after_help = HELP)]
    To(ToArguments),
    /// Return when everything that is committed by now is in the store.
    Now,
    /// Read every object, report what can be restored, and have any damage replaced by a new base copy.
    Verify {
        /// Any archive [default: the cluster's]
        #[arg(long, value_name = "URL")]
        from: Option<Location>,
        #[command(flatten)]
        access: AccessArguments,
    },
    /// Back it up no more. The store keeps what it has.
    Off,
}

#[derive(Args)]
struct ToArguments {
    /// s3://BUCKET/PREFIX or file:///FOLDER, empty or this cluster's.
    #[arg(value_name = "URL")]
    location: Location,
    /// For how long every second can be restored, up to 35d [default: as before, or 7d]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| values::seconds_up_to(text, KEEP_SECONDS_MAX))]
    keep: Option<u64>,
    /// How often what is new is uploaded, up to 1h [default: as before, or 30s]
    #[arg(long, value_name = "TIME", value_parser = |text: &str| values::seconds_up_to(text, EVERY_SECONDS_MAX))]
    every: Option<u64>,
    /// Log that is kept while the store is away [default: as before, or a tenth of the smallest disk]
    #[arg(long, value_name = "SIZE", value_parser = backlog)]
    backlog: Option<u64>,
    #[command(flatten)]
    access: AccessArguments,
}

fn backlog(text: &str) -> Result<u64, String> {
    let bytes = values::size(text)?;
    (BACKLOG_BYTES_MIN <= bytes)
        .then_some(bytes)
        .ok_or_else(|| "at least 1MiB".to_owned())
}

/// Does it.
pub fn run(layout: &Layout, arguments: BackupArguments) -> Result<ExitCode> {
    if !matches!(arguments.what, Some(BackupCommand::Verify { from: Some(_), .. })) {
        Cluster::load(layout)?;
    }
    match arguments.what {
        None if arguments.json => println!("{:#}", serde_json::to_value(status(layout)?)?),
        None => print!("{}", lines(status(layout)?.as_ref())),
        Some(BackupCommand::To(arguments)) => begin(layout, arguments)?,
        Some(BackupCommand::Now) => {
            config::require(layout)?;
            ask(layout, &Question::Round)?;
            print!("{}", lines(status(layout)?.as_ref()));
        }
        Some(BackupCommand::Verify { from, access }) => integrity::verify(layout, from.as_ref(), &access)?,
        Some(BackupCommand::Off) => return order(layout, Verb::BackupOff, ""),
    }
    Ok(ExitCode::SUCCESS)
}

fn begin(layout: &Layout, arguments: ToArguments) -> Result<()> {
    let before = config::load(layout)?.map(|config| config.settings);
    let before = before.as_ref();
    let (location, access) = arguments.access.reach(layout, Some(&arguments.location))?;
    stores::warn_if_expiring(&access, "the backup stops");
    if access.encryption.is_none() && before.is_some_and(|before| before.access.encryption.is_some()) {
        eprintln!("warning: unlike the previous settings, these request no server-side encryption (--sse)");
    }
    let settings = BackupSettings {
        location,
        access,
        keep_seconds: (arguments.keep.or(before.map(|before| before.keep_seconds))).unwrap_or(KEEP_SECONDS_USUAL),
        every_seconds: (arguments.every.or(before.map(|before| before.every_seconds))).unwrap_or(EVERY_SECONDS_USUAL),
        backlog_bytes: match arguments.backlog.or(before.map(|before| before.backlog_bytes)) {
            Some(bytes) => bytes,
            None => usual_backlog(layout)?,
        },
    };
    let order = Order {
        backup: Some(settings),
        ..Order::new(Verb::BackupTo, "")
    };
    let warning = done(layout, &order)?;
    if !warning.is_empty() {
        eprintln!("warning: {warning}");
    }
    let (began, name) = (Instant::now(), layout.name());
    let report = loop {
        match ask(layout, &Question::Report) {
            Ok(report) if report.is_read => break report,
            Ok(Report { troubles, .. }) if !troubles.is_empty() => {
                bail!(
                    "the backup is set up, but fails: {}\nhint:  {}",
                    troubles[0].error,
                    troubles[0].hint
                )
            }
            report if START_LIMIT < began.elapsed() => break report?,
            _ => std::thread::sleep(POLL),
        }
    };
    report
        .omitted_files
        .iter()
        .for_each(|file| eprintln!("warning: {file}"));
    match report.spans.is_empty() {
        true => println!(
            "{name} is backed up there from now on; the first copy is on its way: `borealis backup` shows how far"
        ),
        false => println!("{name} is backed up there; `borealis backup` shows what can be restored"),
    }
    Ok(())
}

fn usual_backlog(layout: &Layout) -> Result<u64> {
    let roster = block_on(async { Ok(layout.control().storage().await?) });
    let roster = roster.map_err(|error| anyhow!("{error}\nhint:  `borealis up` starts the cluster"))?;
    let disks = roster.nodes.iter().map(|node| node.disk_total_bytes);
    match disks.filter(|bytes| 0 < *bytes).min() {
        Some(bytes) => Ok(BACKLOG_BYTES_MIN.max(bytes / BACKLOG_SHARE)),
        None => bail!("no storage node tells the size of its disk\nhint:  name a size with --backlog"),
    }
}

/// The cluster's backup, if it has one.
pub(super) fn status(layout: &Layout) -> Result<Option<Backup>> {
    let Some(settings) = config::load(layout)?.map(|config| config.settings) else {
        return Ok(None);
    };
    Ok(Some(Backup {
        url: settings.location,
        keep_seconds: settings.keep_seconds,
        every_seconds: settings.every_seconds,
        backlog_bytes: settings.backlog_bytes,
        pid: Process::from_file(&layout.pid_file(NAME), layout.directory()).map(|process| process.pid()),
        metrics: Cluster::load(layout)?.metrics.remove(NAME),
        archive: ask(layout, &Question::Report).ok(),
    }))
}

/// The first whole second at or after a time: a person who names it is not refused.
pub(super) fn shown_from(at: Timestamp) -> String {
    shown(at.checked_add(SignedDuration::from_micros(999_999)).unwrap_or(at))
}

/// Which seconds can be had, in one line, and a line for each gap.
fn times(spans: &[Span]) -> Option<(String, String)> {
    let (from, until) = (spans.first()?.from.0, spans.last()?.until.0);
    let gap = |pair: &[Span]| {
        let (before, after) = (shown(pair[0].until.0), shown_from(pair[1].from.0));
        format!("  gap: nothing between {before} and {after}\n")
    };
    let first = if from.as_second() == until.as_second() {
        shown(from)
    } else {
        shown_from(from)
    };
    let all = format!("any second from {first} to {} ({} ago)", shown(until), age(until));
    Some((all, spans.windows(2).map(gap).collect()))
}

/// For people.
pub(super) fn lines(backup: Option<&Backup>) -> String {
    let Some(Backup {
        url,
        archive,
        backlog_bytes,
        ..
    }) = backup
    else {
        return "none; `borealis backup to URL` begins one\n".to_owned();
    };
    let Some(report) = archive else {
        return format!("{url}  the backup process does not answer: nothing new is uploaded\n");
    };
    let base = report.base_bytes.map(ByteCount);
    let mut out = match (times(&report.spans), base) {
        (Some((all, gaps)), _) => format!("{url}  {all}  {}\n{gaps}", ByteCount(report.bytes)),
        (None, _) if report.damage.is_some() => format!("{url}  no time can be restored\n"),
        (None, Some(bytes)) => format!("{url}  the first copy is on its way: {bytes} so far\n"),
        (None, None) if report.is_read => format!("{url}  nothing can be restored yet\n"),
        (None, None) => format!("{url}  not read yet\n"),
    };
    if let Some(bytes) = base.filter(|_| !report.spans.is_empty() || report.damage.is_some()) {
        out += &format!("  another whole copy is on its way: {bytes} so far\n");
    }
    out += &integrity::lines(report);
    for trouble in &report.troubles {
        let (task, since) = (&trouble.task, shown(trouble.since.0));
        out += &format!(
            "  {task} fails since {since}: {}\n  hint:  {}\n",
            trouble.error, trouble.hint
        );
    }
    out.extend(report.omitted_files.iter().map(|file| format!("  {file}\n")));
    if let Some(Sparing { why, hint }) = &report.sparing {
        out += &format!("  old objects stay: {why}\n  hint:  {hint}\n");
    }
    if let Some(lag) = report.lag_bytes.filter(|lag| backlog_bytes < lag) {
        let (lag, backlog) = (ByteCount(lag), ByteCount(*backlog_bytes));
        out +=
            &format!("  {lag} of log wait, more than the backlog of {backlog}: some seconds may not be restorable\n");
    }
    out
}
