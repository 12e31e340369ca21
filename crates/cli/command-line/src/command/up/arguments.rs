//! What `borealis up` is told.

use anyhow::{Result, bail};
use clap::Args;
use cluster_config::engine_name::EngineFacts;
use compute::config::READERS_MAX;
use volume::SegmentKinds;

use super::network::NetworkArguments;
use super::restoring::RestoringArguments;
use crate::command::values::{self, ReplaceAfter, on_or_off, replace_after, retention, size};
use cluster_config::engine_name::{EngineName, Feature};
use cluster_config::layout::Ports;
use cluster_config::setup::NewVolume;

/// Arguments of `borealis up`.
#[derive(Args)]
#[command(after_help = crate::help::UP)]
pub struct UpArguments {
    /// What the cluster runs, for good: postgresql, mariadb [default: as before, or postgresql]
    #[arg(long, value_name = "ENGINE", hide_possible_values = true)]
    engine: Option<EngineName>,
    /// Port of the cluster endpoint.
    #[arg(long, value_name = "PORT")]
    pub(super) port: Option<u16>,
    #[command(flatten)]
    pub(super) network: NetworkArguments,
    /// Where the daemons' own ports are chosen, such as 20000-20099 [default: from 15000 on]
    #[arg(long, value_name = "FIRST-LAST", value_parser = values::ports)]
    pub(super) ports: Option<Ports>,
    /// Add readers until the cluster has so many, 15 at most [default: as before; 1 with PostgreSQL]
    #[arg(long, value_name = "N")]
    pub(super) readers: Option<usize>,
    /// Silence after which a storage node's copies are made anew: 90s, 10m, 2h, never [default: 10m]
    #[arg(long, value_name = "TIME", value_parser = replace_after)]
    pub(super) replace_after: Option<ReplaceAfter>,
    /// Replace an instance that is frozen for this long: 10s, never [default: as before, or 2s]
    #[arg(long, value_name = "TIME", value_parser = replace_after)]
    pub(super) failure_timeout: Option<ReplaceAfter>,
    /// Whether copies move away from full and slow disks by themselves: on, off [default: on]
    #[arg(long, value_name = "ON|OFF", value_parser = on_or_off)]
    pub(super) heat: Option<bool>,
    /// For how long old versions of pages, and the log, are kept: 10m, 72h, 0 [default: as before, or 1h]
    #[arg(long, value_name = "TIME", value_parser = retention)]
    pub(super) retention: Option<u64>,
    /// Disk for the writer's page cache beside its memory, such as 100GB [default: as before, or 0]
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(super) cache_disk: Option<u64>,
    /// Start a copy that is refused otherwise: its files are of one moment, and nobody else's.
    #[arg(long)]
    pub(super) trust_copy: bool,
    /// Stay in the foreground, for systemd and containers; SIGTERM or Ctrl-C stops everything.
    #[arg(long)]
    pub(super) foreground: bool,
    /// One more argument for initdb, used when the cluster is made.
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    pub(super) initdb_arg: Vec<String>,
    /// Size of the volume's protection groups, such as 10GiB, used when the cluster is made.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(super) group_size: Option<u64>,
    /// Size of its stripes, runs of a file that stay in one group, such as 8MiB, used then as well.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    pub(super) stripe_size: Option<u64>,
    /// Which segments have pages, for good: full-and-tail (half), full (all)
    #[arg(long, value_name = "KINDS", default_value = "full-and-tail")]
    pub(super) segments: SegmentKinds,
    #[command(flatten)]
    pub(super) restoring: RestoringArguments,
}

/// As much as the library takes (`pg_settings::library::CACHE_DISK_MIB`).
const CACHE_DISK_BYTES_MAX: u64 = 64 << 40;
/// What a new volume is divided into, in bytes. Smaller groups are possible, and are of use for tests.
const STRIPE_BYTES_MIN: u64 = 64 << 10;
const STRIPE_BYTES_MAX: u64 = 1 << 30;
const STRIPES_PER_GROUP_MIN: u64 = 4;

impl UpArguments {
    /// The cluster's engine: that which it `has`, if that is known. Refuses what cannot be, or not with that engine.
    pub(super) fn engine(&self, has: Option<EngineName>) -> Result<EngineName> {
        if self.cache_disk.is_some_and(|bytes| CACHE_DISK_BYTES_MAX < bytes) {
            bail!("--cache-disk: at most 64TiB");
        }
        if Some(READERS_MAX) < self.readers {
            bail!("--readers: at most {READERS_MAX}");
        }
        let engine = has.or(self.engine).unwrap_or_default();
        if let Some(wanted) = self.engine.filter(|wanted| *wanted != engine) {
            let [has, wanted] = [engine, wanted].map(|engine| engine.facts().title);
            bail!(
                "the cluster runs {has}, not {wanted}\nhint:  leave --engine away; --dir names another directory for a new cluster"
            );
        }
        let wishes = [
            (Feature::Readers, Some(0) < self.readers),
            (Feature::CacheDisk, Some(0) < self.cache_disk),
            (Feature::Initdb, !self.initdb_arg.is_empty()),
        ];
        let mut wished = wishes.into_iter().filter(|(_, is_wished)| *is_wished);
        wished
            .try_for_each(|(feature, _)| engine.require(feature))
            .map(|()| engine)
    }

    /// Reports the options that an existing cluster does not use. They are accepted, because a service repeats its command line.
    pub(super) fn note_creation_options(&self) {
        let given = [
            self.initdb_arg.first().and(Some("--initdb-arg")),
            self.group_size.and(Some("--group-size")),
            self.stripe_size.and(Some("--stripe-size")),
            (self.segments == SegmentKinds::Full).then_some("--segments"),
        ];
        for option in given.into_iter().flatten() {
            eprintln!(
                "note: {option} applies only to a new cluster; this one keeps the value that it was created with"
            );
        }
    }

    pub(super) fn new_volume(&self, engine: EngineName) -> Result<NewVolume> {
        let stripe = self.stripe_size.unwrap_or(8 << 20);
        let group = self.group_size.unwrap_or(10 << 30);
        let page = engine.facts().id.page_bytes() as u64;
        if !(STRIPE_BYTES_MIN..=STRIPE_BYTES_MAX).contains(&stripe) || !stripe.is_multiple_of(page) {
            bail!("--stripe-size: from 64KiB to 1GiB, whole pages of {} KiB", page >> 10);
        }
        if group < STRIPES_PER_GROUP_MIN * stripe || !group.is_multiple_of(stripe) {
            bail!("--group-size: a multiple of --stripe-size, at least {STRIPES_PER_GROUP_MIN} times as much");
        }
        Ok(NewVolume {
            engine,
            group_bytes: self.group_size,
            stripe_bytes: self.stripe_size,
            segments: self.segments,
        })
    }
}
