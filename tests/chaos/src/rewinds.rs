//! Clones, restores and backtracks of moments that lay amid the faults, each against the ledger as it was then.
//!
//! The backup and the retention window run through all faults. The orders are given at the quiet points, since each needs a write
//! quorum. The seed decides which orders, and how far into which round their moments lie.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, Result};
use harness::Cluster;
use jiff::Timestamp;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::account::{Account, Entry, Outcome};
use crate::audit::audit_moment;
use crate::book::Book;
use crate::fault::seconds;
use crate::random::Random;
use crate::strike::Hand;

/// Much longer than the rounds that clones and backtracks go to, and short enough that a long run folds versions, too.
pub const WINDOW: &str = "20m";
/// Clones and backtracks go to so many of the latest rounds, restores to all. Nobody repairs a history that was left, and it is
/// promised to outlive only the one damaged node of the next round.
const ROUNDS_IN_WINDOW: usize = 2;
/// Uploads meet many faults, and the backlog excuses no gap.
const BACKUP: [&str; 4] = ["--every", "3s", "--backlog", "64GiB"];
/// Clones, and as many restores, before the backtracks of a quiet point and again after them. One more restore is of a moment
/// that a backtrack has passed.
const VISITS_COUNT: usize = 2;
/// Backtracks of a quiet point.
const BACKTRACKS_MAX: u64 = 3;
/// Of those that have one before them.
const UNDO_PERCENT: u64 = 35;
/// What clones and restored clusters are called.
const NAME: &str = "then";
/// See [`Random::of_part`].
const PART: u64 = 3000;

/// A run at its quiet point.
pub struct Scene<'a> {
    /// Whole, and with a writer.
    pub cluster: &'a Cluster,
    /// Its clients rest.
    pub book: &'a Book,
    /// It has ended all faults.
    pub hand: &'a Hand<'a>,
    /// Runs the audits.
    pub runtime: &'a Runtime,
}

/// The moments that were compared.
#[derive(Default, Debug)]
pub struct Compared {
    /// By the order that led there.
    pub kinds: BTreeMap<&'static str, usize>,
    /// Those with transactions that a backtrack had undone since.
    pub undone: usize,
    /// Those at which a client waited for the end of a transaction.
    pub in_flight: usize,
}

/// The rewinds of one run.
pub struct Rewinds {
    random: Random,
    /// When the faults of each round went on.
    rounds: Vec<Range<Timestamp>>,
    /// The last moment before the last backtrack.
    left_at: Option<Timestamp>,
    /// So far.
    pub compared: Compared,
}

impl Rewinds {
    /// Begins the backup into a folder beside the cluster's. Every moment after this can be restored.
    pub fn begin(cluster: &Cluster, seed: u64) -> Result<Rewinds> {
        let folder = cluster.directory().with_file_name("backup");
        fs::create_dir(&folder)?;
        // Daemons that root starts are another user.
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777))?;
        let url = format!("file://{}", folder.display());
        cluster.borealis(&[&["backup", "to", &url], &BACKUP[..]].concat())?;
        cluster.borealis(&["backup", "now"])?;
        Ok(Rewinds {
            random: Random::of_part(seed, PART),
            rounds: Vec::new(),
            left_at: None,
            compared: Compared::default(),
        })
    }

    /// Everything of one quiet point. Cluster and ledger then go on from the moment of the last backtrack.
    pub fn after_round(&mut self, scene: &Scene<'_>, round: Range<Timestamp>) -> Result<()> {
        self.rounds.push(round.clone());
        // A backtrack leaves a gap from the last upload on.
        scene.hand.order_in_peace(&["backup", "now"])?;
        self.visits(scene)?;
        let mut earliest = round.end;
        for _ in 0..=self.random.below(BACKTRACKS_MAX) {
            earliest = earliest.min(self.backtrack(scene)?);
        }
        let undone = self.within(earliest.max(round.start)..round.end)?;
        self.visit(scene, "restore", undone)?;
        self.visits(scene)
    }

    /// A moment of one of the latest rounds.
    fn moment(&mut self, rounds_max: usize) -> Result<Timestamp> {
        let latest = &self.rounds[self.rounds.len().saturating_sub(rounds_max)..];
        let round = self.random.pick(latest).context("a round has ended")?;
        self.within(round.clone())
    }

    /// In whole microseconds, as the writer notes them.
    fn within(&mut self, times: Range<Timestamp>) -> Result<Timestamp> {
        let share = self.random.number() as f64 / u64::MAX as f64;
        let moment = times.start + times.end.duration_since(times.start).mul_f64(share);
        Ok(Timestamp::from_microsecond(moment.as_microsecond())?)
    }

    fn visits(&mut self, scene: &Scene<'_>) -> Result<()> {
        for _ in 0..VISITS_COUNT {
            for (order, rounds_max) in [("clone", ROUNDS_IN_WINDOW), ("restore", usize::MAX)] {
                let moment = self.moment(rounds_max)?;
                self.visit(scene, order, moment)?;
            }
        }
        Ok(())
    }

    /// Makes a further cluster of the moment, compares it, and removes it.
    fn visit(&mut self, scene: &Scene<'_>, order: &'static str, moment: Timestamp) -> Result<()> {
        let give = |words: &[&str]| scene.hand.order_in_peace(words);
        give(&[order, NAME, "--at", &moment.to_string()])?;
        let listed: Vec<Value> = serde_json::from_str(&give(&["cluster", "list", "--json"])?)?;
        let made = listed.iter().find(|cluster| cluster["name"] == NAME);
        let told = |field: &str| {
            let text = made.and_then(|made| made[field].as_str());
            text.with_context(|| format!("`cluster list` tells no {field} of {NAME}"))
        };
        self.compare(scene, order, told("endpoint")?, moment)?;
        give(&["cluster", "stop", NAME])?;
        crash_check::check(Path::new(told("directory")?))?;
        give(&["cluster", "remove", NAME]).map(drop)
    }

    /// To a moment of a round, or to where the last backtrack began. That moment.
    fn backtrack(&mut self, scene: &Scene<'_>) -> Result<Timestamp> {
        let undone = self.left_at.replace(Timestamp::now());
        let undone = undone.filter(|_| self.random.percent(UNDO_PERCENT));
        let moment = undone.map_or_else(|| self.moment(ROUNDS_IN_WINDOW), Ok)?;
        let (kind, words): (_, &[&str]) = match undone {
            Some(_) => ("undo", &["backtrack", "--undo"]),
            None => ("backtrack", &["backtrack", "--to", &moment.to_string()]),
        };
        scene.book.rewind(|| {
            scene.hand.order_in_peace(words)?;
            self.compare(scene, kind, scene.cluster.url(), moment)
        })?;
        Ok(moment)
    }

    /// Audits the database at `url` as of the moment. The transactions of each client that it holds.
    fn compare(
        &mut self,
        scene: &Scene<'_>,
        kind: &'static str,
        url: &str,
        moment: Timestamp,
    ) -> Result<Vec<BTreeSet<i64>>> {
        let present = scene.book.accounts();
        let then: Vec<Account> = present.iter().map(|account| account.as_of(moment)).collect();
        let there = scene.runtime.block_on(audit_moment(url, &then));
        let there = there.with_context(|| format!("audit of the {kind} of {moment}"))?;
        let gone = |(there, present): (&BTreeSet<i64>, &Account)| there.difference(&present.there()).count();
        let undone: usize = there.iter().zip(&present).map(gone).sum();
        let outcomes = then.iter().flat_map(|account| &account.entries).map(Entry::outcome);
        let in_flight = outcomes
            .filter(|outcome| matches!(outcome, Outcome::Preparing | Outcome::Prepared | Outcome::Unknown))
            .count();
        *self.compared.kinds.entry(kind).or_default() += 1;
        self.compared.undone += usize::from(0 < undone);
        self.compared.in_flight += usize::from(0 < in_flight);
        println!(
            "{:>8}  {kind} of {moment}: {} transactions as the ledger says, {undone} undone since, {in_flight} were in flight",
            seconds(scene.book.now()),
            there.iter().map(BTreeSet::len).sum::<usize>()
        );
        Ok(there)
    }
}
