//! `borealis restore`: a further cluster out of an archive, and what `up --restore` has in common with it.

use std::process::ExitCode;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use archive::{ArchiveError, Catalog, Wanted};
use clap::Args;
use compute::fork::Forking;
use object_store::{Access, Location, Store};
use units::ByteCount;

use super::backup::shown_from;
use super::cluster::{self, MakingArguments};
use super::done;
use super::moment::{self, Moment, of_micros, shown};
use super::stores::{self, AccessArguments, progress};
use backup_service::filling::Filling;
use backup_service::questions::ask;
use backup_service::{config, explain, random};
use cluster_config::engine_name::EngineName;
use cluster_config::engines::{self, Files};
use cluster_config::layout::{Cluster, Layout};
use cluster_config::setup::further::check_name;
use cluster_config::surface::backup::{ArchiveWay, Question, Way};
use cluster_config::surface::order::{Order, Verb};

const HELP: &str = "\
The new cluster has everything that was committed by then, and the settings of that time; unlogged tables are empty. It answers
before its data is here: pages are read from the store until everything is fetched, and `borealis status` shows how far that is.
It has an endpoint and a superuser's password of its own, and no backup; it writes nothing to the store but a lease.

Examples:
  borealis restore before --at '2026-12-16 09:00'
  borealis restore release --snapshot before-2.0
  borealis restore other --from s3://backups/shop
  borealis restore gift --from - < link     what `borealis snapshot share` has printed
  borealis up --restore s3://backups/shop   in a new directory, when nothing else is left";

/// Arguments of `borealis restore`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct RestoreArguments {
    #[command(flatten)]
    making: MakingArguments,
    /// Any archive, or - for a link on standard input [default: the cluster's backup]
    #[arg(long, value_name = "URL")]
    from: Option<String>,
    #[command(flatten)]
    state: StateArguments,
}

/// Which state of an archive, and how that is reached.
#[derive(Args)]
pub struct StateArguments {
    /// A time, an age or an LSN [default: the newest that the archive has]
    #[arg(long, value_name = "TIME|LSN", value_parser = moment::parse, allow_hyphen_values = true)]
    at: Option<Moment>,
    /// A snapshot in the archive.
    #[arg(long, value_name = "NAME", conflicts_with = "at")]
    snapshot: Option<String>,
    /// Fetch and check everything before the cluster starts: it never needs the store.
    #[arg(long)]
    fetch_first: bool,
    #[command(flatten)]
    access: AccessArguments,
}

/// A state that an archive has.
pub(super) struct Found {
    filling: Filling,
    /// It is the newest state of the backup, not a chosen time or a snapshot.
    is_latest: bool,
    /// How the storage nodes reach it; `None`: they get everything at once.
    way: Option<Way>,
    /// Completes "a cluster of its own, as …".
    pub(super) origin: String,
    pub(super) engine: EngineName,
    /// Its settings files.
    pub(super) files: Files,
}

impl StateArguments {
    fn is_newest(&self) -> bool {
        self.at.is_none() && self.snapshot.is_none()
    }

    /// The name of one of these options that is on the command line.
    pub(super) fn any_given(&self) -> Option<&'static str> {
        let own = [
            self.at.as_ref().and(Some("--at")),
            self.snapshot.as_ref().and(Some("--snapshot")),
            self.fetch_first.then_some("--fetch-first"),
        ];
        own.into_iter().flatten().chain(self.access.given()).next()
    }

    /// The settings with which [`Self::find`] reaches the archive at `from`.
    pub(super) fn access(&self, layout: &Layout, from: &str) -> Result<Access> {
        match from {
            "-" => self.access.for_link(),
            url => Ok(self.access.reach(layout, Some(&parse_location(url)?))?.1),
        }
    }

    /// Looks for it in the archive at `from`, or in the cluster's own. Nothing changes here.
    pub(super) fn find(&self, layout: &Layout, from: Option<&str>) -> Result<Found> {
        let (filling, way, origin) = match from {
            Some("-") => self.find_behind_link()?,
            _ => self.find_in_store(layout, from.map(parse_location).transpose()?)?,
        };
        let (engine, files) = filling.settings()?;
        engines::of(engine).check_programs()?;
        let way = Some(way).filter(|_| !self.fetch_first && filling.has_large_objects());
        if let Some(Way::Store { access, .. }) = &way {
            stores::warn_if_expiring(access, "data that is not fetched yet becomes unreadable");
        }
        Ok(Found {
            is_latest: self.is_newest() && from != Some("-"),
            filling,
            way,
            origin,
            engine,
            files,
        })
    }

    fn find_behind_link(&self) -> Result<(Filling, Way, String)> {
        ensure!(
            self.is_newest(),
            "a link gives one state\nhint:  leave --at and --snapshot away"
        );
        let link = std::io::stdin().lines().next().transpose()?.unwrap_or_default();
        let hint = "hint:  give it what `borealis snapshot share` has printed";
        ensure!(link.trim().starts_with("http"), "standard input has no link\n{hint}");
        let access = self.access.for_link()?;
        let (plan, store) = archive::open_share(link.trim(), access.route(), stores::PATIENCE).map_err(explain)?;
        let origin = format!("a shared snapshot was at {}", shown(of_micros(plan.cut.at_us)));
        let (store, link) = (store.into(), link.trim().to_owned());
        let (authorities, proxy) = (access.authorities, access.proxy);
        Ok((
            Filling { store, plan },
            Way::Link {
                link,
                authorities,
                proxy,
            },
            origin,
        ))
    }

    fn find_in_store(&self, layout: &Layout, from: Option<Location>) -> Result<(Filling, Way, String)> {
        let (location, access) = self.access.reach(layout, from.as_ref())?;
        let store: Arc<dyn Store> = stores::open(&location, &access)?.into();
        self.at.iter().for_each(moment::tell_if_twice);
        let wanted = match (&self.snapshot, &self.at) {
            (Some(name), _) => Wanted::Snapshot(name.clone()),
            (None, Some(Moment::Time { at, .. })) => Wanted::Time(at.as_microsecond().unsigned_abs()),
            (None, Some(Moment::Lsn(lsn))) => Wanted::Lsn(*lsn),
            (None, None) => Wanted::Newest,
        };
        if self.snapshot.is_none() && config::load(layout)?.is_some_and(|own| own.settings.location == location) {
            catch_up(layout, &wanted);
        }
        let catalog = Catalog::load(&*store).map_err(explain)?;
        catalog.unread.iter().for_each(|lost| eprintln!("warning: {lost}"));
        let (plan, doubt) = catalog
            .plan_with_doubt(&*store, &wanted)
            .map_err(|error| refusal(error, &catalog))?;
        doubt.into_iter().for_each(moment::tell_doubt);
        let origin = match wanted {
            Wanted::Snapshot(name) => format!("the snapshot {name} in {location} is"),
            Wanted::Time(at_us) => format!("{location} was at {}", shown(of_micros(at_us))),
            Wanted::Lsn(_) | Wanted::Newest => format!("{location} was at {}", shown(of_micros(plan.cut.at_us))),
        };
        let access = Box::new(access);
        Ok((Filling { store, plan }, Way::Store { location, access }, origin))
    }
}

fn parse_location(url: &str) -> Result<Location> {
    let hint = "others can read a command line: name - in its place, and give the link on standard input";
    ensure!(
        !url.starts_with("http"),
        "a link is as good as a password\nhint:  {hint}"
    );
    url.parse().map_err(anyhow::Error::msg)
}

/// Has the cluster's backup process upload what is new, unless the store has what is wanted. A restore does without that process.
fn catch_up(layout: &Layout, wanted: &Wanted) {
    let asked = ask(layout, &Question::Report).and_then(|report| {
        // While nothing is written, the process knows of later times than the store does.
        let known = report
            .spans
            .last()
            .map(|span| span.until.0 - jiff::SignedDuration::from_hours(1));
        match (wanted, known) {
            (_, None) => Ok(report),
            (Wanted::Time(at_us), Some(known)) if of_micros(*at_us) < known => Ok(report),
            _ => ask(layout, &Question::Round),
        }
    });
    if let Err(error) = asked {
        let error = error.to_string();
        eprintln!(
            "warning: the last commits may not be in the store: {}",
            error.lines().next().unwrap_or_default()
        );
    }
}

/// Why there is no plan, with what the archive has instead.
fn refusal(error: ArchiveError, catalog: &Catalog) -> anyhow::Error {
    let has = match error {
        ArchiveError::NotThen { before_us, after_us } => {
            match (
                before_us.map(of_micros).map(shown),
                after_us.map(of_micros).map(shown_from),
            ) {
                (Some(before), Some(after)) => {
                    format!("it lies in a gap; the nearest seconds are {before} and {after}")
                }
                (Some(before), None) => format!("its newest second is {before}"),
                (None, Some(after)) => format!("its oldest second is {after}"),
                (None, None) => return explain(ArchiveError::Empty),
            }
        }
        ArchiveError::Empty if !catalog.list.snapshots.is_empty() => {
            return anyhow!(
                "the store has only snapshots\nhint:  `borealis snapshot list --from URL` shows them, --snapshot names one"
            );
        }
        error => return explain(error),
    };
    anyhow!("{error}: {has}\nhint:  {}", error.hint())
}

impl Found {
    /// From now on the directory gives no epoch that the archive's versions have. It comes before the new volume takes its first.
    pub(super) async fn skip_epochs(&self, layout: &Layout) -> Result<()> {
        let skipped = layout
            .home()
            .control()
            .skip_epochs(self.filling.plan.epoch_max.raw())
            .await;
        skipped.map_err(|error| {
            anyhow!("{error}\nhint:  `borealis up` starts the cluster; `borealis up --restore` needs none")
        })
    }

    /// Makes the volume, and says how far that is. Answers with the line that tells what is left in the store, if anything is.
    pub(super) async fn fill(&self, layout: &Layout, forking: &mut Forking<'_>) -> Result<Option<String>> {
        if !self.is_latest {
            forking.note_earlier_state();
        }
        let archive = self.show_way(layout)?;
        let (all, mut tell) = (
            self.filling.plan.bytes(),
            progress(archive.map_or("fetched", |_| "looked at")),
        );
        let left = (self.filling)
            .fill((layout, forking), archive, &mut |done| tell(done, all))
            .await?;
        Ok(archive.map(|_| {
            let (left, name) = (ByteCount(left), layout.name());
            format!("{left} are read from the store when needed, and fetched meanwhile: `borealis status --cluster {name}` shows how far")
        }))
    }

    /// The number by which the storage nodes reach the archive, if they are to and can. They may run as another user.
    fn show_way(&self, layout: &Layout) -> Result<Option<u64>> {
        let Some(way) = self.way.clone() else { return Ok(None) };
        let (archive, object) = (random()?, self.filling.plan.settings.text());
        let order = Order {
            way: Some(ArchiveWay { archive, way, object }),
            ..Order::new(Verb::Restore, "")
        };
        let shown = done(&layout.home(), &order).inspect_err(|error| {
            eprintln!(
                "warning: everything is fetched first, since the storage nodes cannot rely on the store: {error:#}"
            );
        });
        Ok(shown.ok().map(|_| archive))
    }
}

/// Does it.
pub fn run(layout: &Layout, arguments: RestoreArguments) -> Result<ExitCode> {
    let hint = "hint:  `borealis up --restore URL` makes a directory from a backup; --dir names another one";
    let has_cluster = layout.cluster_file().try_exists().context(layout.of_somebody_else())?;
    ensure!(
        has_cluster,
        "there is no cluster in {}\n{hint}",
        layout.directory().display()
    );
    Cluster::load(layout)?;
    check_name(layout, &arguments.making.name)?;
    let found = arguments.state.find(layout, arguments.from.as_deref())?;
    let mut left = None;
    super::block_on(async {
        found.skip_epochs(layout).await?;
        let fill = async |forking: &mut Forking<'_>| {
            left = found.fill(&layout.named(&arguments.making.name)?, forking).await?;
            Ok(())
        };
        let (origin, archived) = (found.origin.clone(), Some((found.engine, found.files.clone())));
        cluster::make(layout, &arguments.making, origin, archived, fill).await
    })?;
    left.inspect(|left| println!("{left}"));
    Ok(ExitCode::SUCCESS)
}
