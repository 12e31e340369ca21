//! The paths of an aggregation whose partial step is done by the evaluator. They replace those that scan its table sequentially.

use std::ptr::null_mut;

use super::joins::Star;
use super::scans::{self, Scans};
use super::target::{self, Needs, Partial};
use super::{estimates, outputs, plan, tables};
use crate::binding::pg_sys::{
    self, AggSplit, AggStrategy, GroupPathExtraData, List, NodeTag, Path, PathTarget, PlannerInfo, RelOptInfo,
};
use crate::query::refusals::{self, Work};
use crate::query::translate::{self, Obstacle};
use crate::query::{eligibility, settings};
use crate::server::{lists, nodes};
use crate::version::planner;

/// Up to this many groups, it costs less to send each process's groups to the leader than to merge them first. The limit is low,
/// because the planner often expects far too few values of a skewed column.
const GATHERED_GROUPS_MAX: f64 = 1024.0;

/// With smaller groups, converting and merging the partial states costs about as much as the evaluator saves.
const GROUP_ROWS_MIN: f64 = 8.0;

/// Gives a grouping the paths that evaluate its aggregation, if there are any.
///
/// # Safety
/// The arguments must be those of `create_upper_paths_hook` for a grouping.
pub unsafe fn add_paths(
    root: *mut PlannerInfo,
    input: *mut RelOptInfo,
    grouped: *mut RelOptInfo,
    extra: &GroupPathExtraData,
) {
    // SAFETY: see above.
    unsafe {
        let Some(table) = settings::is_enabled()
            .then(|| tables::largest_candidate(root, input))
            .flatten()
        else {
            return;
        };
        match Grouping::new(root, table, input, grouped, extra) {
            Ok(grouping) if eligibility::is_forced() => grouping.replace_each_path(),
            Ok(grouping) => grouping.replace_paths(),
            Err(obstacle) => return refusals::note(root, (*table).relid, Work::Aggregation, obstacle),
        }
        refusals::withdraw(root, (*table).relid);
    }
}

/// An aggregation that the evaluator takes part in. Its pointers are the planner's, and stay valid during the hook.
struct Grouping {
    root: *mut PlannerInfo,
    grouped: *mut RelOptInfo,
    keys: *mut List,
    having: *mut List,
    groups_count: f64,
    source: Source,
}

/// Where the partial groups come from.
enum Source {
    Table {
        scans: Scans,
        /// The columns of a merge of the groups, if the keys allow one.
        merged: Option<*mut PathTarget>,
        has_distinct: bool,
    },
    Join(Star),
}

impl Grouping {
    /// # Safety
    /// As for [`add_paths`]. `table` must be the input or one of its relations.
    unsafe fn new(
        root: *mut PlannerInfo,
        table: *mut RelOptInfo,
        input: *mut RelOptInfo,
        grouped: *mut RelOptInfo,
        extra: &GroupPathExtraData,
    ) -> Result<Grouping, Obstacle> {
        // SAFETY: see above.
        unsafe {
            let keys = (*(*root).parse).groupClause;
            if !(*(*root).parse).groupingSets.is_null() {
                return Err(Obstacle::Other("grouping sets are not supported"));
            }
            let needs = Needs::of(root, &*input, &*(*grouped).reltarget, extra.havingQual)?;
            if !pg_sys::grouping_is_hashable(keys) || !pg_sys::grouping_is_sortable(keys) {
                return Err(Obstacle::Other("a grouping key cannot be both hashed and sorted"));
            }
            if needs.keys.is_empty() && needs.aggregates.is_empty() && needs.distinct.is_empty() {
                return Err(Obstacle::Other("no aggregate is used"));
            }
            let groups_count = estimates::groups(root, needs.keys.iter().map(|key| key.expression), (*input).rows);
            Ok(Grouping {
                source: match table == input {
                    true => Source::of_table(root, table, grouped, needs, groups_count)?,
                    false => Source::Join(Star::new(root, table, input, grouped, needs)?),
                },
                root,
                grouped,
                keys,
                having: extra.havingQual.cast(),
                groups_count,
            })
        }
    }

    fn replace_paths(&self) {
        // SAFETY: the lists are the planner's, and the new paths produce the grouped relation.
        unsafe {
            let mut kept = lists::pointers::<Path>((*self.grouped).pathlist);
            kept.retain(|&stock| !self.replaces(stock));
            (*self.grouped).pathlist = lists::from_pointers(kept);
            for is_parallel in [false, true] {
                if self.is_merged(GATHERED_GROUPS_MAX < self.groups_count) {
                    let Some((path, partial)) = self.merged_path(is_parallel) else {
                        continue;
                    };
                    pg_sys::add_path(self.grouped, path);
                    // A sort with a limit can then run in the workers. The Gather keeps its own input, since this list frees paths.
                    if partial.is_some()
                        && let Some((_, Some(partial))) = self.merged_path(true)
                    {
                        pg_sys::add_partial_path(self.grouped, partial);
                    }
                } else if let Some(partial) = self.partial_path(is_parallel) {
                    let sorted = (!self.keys.is_null()).then_some(AggStrategy::AGG_SORTED);
                    for strategy in sorted.into_iter().chain([scans::unsorted_strategy(self.keys)]) {
                        pg_sys::add_path(self.grouped, self.final_path(partial, strategy, self.groups_count));
                    }
                }
            }
        }
    }

    /// Keeps the order and the estimates of each path, so that the rest of the plan stays the same.
    fn replace_each_path(&self) {
        // SAFETY: the tag names a path's type. The list stays in the order of its costs.
        unsafe {
            let replacement = |stock: *mut Path| {
                let (strategy, groups_count) = match nodes::tag(stock) {
                    _ if !self.replaces(stock) => return None,
                    NodeTag::T_AggPath => {
                        let stock = &*nodes::cast::<pg_sys::AggPath>(stock);
                        (stock.aggstrategy, stock.numGroups)
                    }
                    NodeTag::T_GroupPath => (AggStrategy::AGG_SORTED, self.groups_count),
                    _ => return None,
                };
                let either = |path: &dyn Fn(bool) -> Option<_>| {
                    tables::gathers(stock)
                        .then(|| path(true))
                        .flatten()
                        .or_else(|| path(false))
                };
                let path = match self.is_merged(strategy == AggStrategy::AGG_SORTED) {
                    true => self.sorted(either(&|is_parallel| Some(self.merged_path(is_parallel)?.0))?),
                    false => self.final_path(
                        either(&|is_parallel| self.partial_path(is_parallel))?,
                        strategy,
                        groups_count,
                    ),
                };
                planner::copy_estimates(&*stock, &mut *path);
                Some(path)
            };
            let paths = lists::pointers((*self.grouped).pathlist).into_iter();
            (*self.grouped).pathlist = lists::from_pointers(paths.map(|stock| replacement(stock).unwrap_or(stock)));
        }
    }

    fn replaces(&self, stock: *mut Path) -> bool {
        // SAFETY: the path is the planner's.
        matches!(self.source, Source::Join(_)) || unsafe { tables::scans_sequentially(stock) }
    }

    fn is_merged(&self, is_preferred: bool) -> bool {
        matches!(self.source, Source::Table { merged: Some(_), has_distinct, .. } if has_distinct || is_preferred)
    }

    /// The partial groups of all processes.
    fn partial_path(&self, is_parallel: bool) -> Option<*mut Path> {
        let path = match &self.source {
            Source::Table { scans, .. } => scans.path(if is_parallel { scans.workers_count()? } else { 0 }),
            Source::Join(star) => star.path(is_parallel)?,
        };
        Some(if is_parallel { self.gather(path) } else { path })
    }

    /// The final groups by way of a merge. If workers finalize them, the second path has those of one worker.
    fn merged_path(&self, is_parallel: bool) -> Option<(*mut Path, Option<*mut Path>)> {
        let Source::Table { scans, merged, .. } = &self.source else {
            return None;
        };
        let workers_count = if is_parallel { scans.workers_count()? } else { 0 };
        let rows_count = (self.groups_count / f64::from(workers_count + 1)).ceil();
        // SAFETY: the merge has the columns for this input.
        let path = unsafe { plan::merge_path(self.grouped, scans.path(workers_count), (*merged)?, rows_count) };
        // The rows of a group are adjacent, which is all that `AGG_SORTED` needs.
        Some(match (self.keys.is_null(), is_parallel) {
            (true, true) => (self.finalize(self.gather(path), AggStrategy::AGG_PLAIN, 1.0), None),
            (true, false) => (self.finalize(path, AggStrategy::AGG_PLAIN, 1.0), None),
            (false, false) => (self.finalize(path, AggStrategy::AGG_SORTED, rows_count), None),
            (false, true) => {
                let partial = self.finalize(path, AggStrategy::AGG_SORTED, rows_count);
                (self.gather(partial), Some(partial))
            }
        })
    }

    fn gather(&self, path: *mut Path) -> *mut Path {
        // SAFETY: the path is a partial one of this query.
        unsafe {
            let mut rows_count = (*path).rows * f64::from((*path).parallel_workers);
            pg_sys::create_gather_path(
                self.root,
                self.grouped,
                path,
                (*path).pathtarget,
                null_mut(),
                &mut rows_count,
            )
            .cast()
        }
    }

    fn sorted(&self, path: *mut Path) -> *mut Path {
        // SAFETY: the path returns the grouping keys.
        unsafe {
            match planner::group_pathkeys(&*self.root) {
                keys if keys.is_null() => path,
                keys => pg_sys::create_sort_path(self.root, self.grouped, path, keys, -1.0).cast(),
            }
        }
    }

    fn final_path(&self, partial: *mut Path, strategy: AggStrategy::Type, groups_count: f64) -> *mut Path {
        let input = if strategy == AggStrategy::AGG_SORTED {
            self.sorted(partial)
        } else {
            partial
        };
        self.finalize(input, strategy, groups_count)
    }

    fn finalize(&self, input: *mut Path, strategy: AggStrategy::Type, groups_count: f64) -> *mut Path {
        let Grouping {
            root,
            grouped,
            keys,
            having,
            ..
        } = *self;
        let split = AggSplit::AGGSPLIT_FINAL_DESERIAL;
        // SAFETY: the input returns the keys and the partial aggregates, as in `add_paths_to_grouping_rel`.
        unsafe {
            let (target, costs) = ((*grouped).reltarget, scans::costs(root, split));
            pg_sys::create_agg_path(
                root,
                grouped,
                input,
                target,
                strategy,
                split,
                keys,
                having,
                &costs,
                groups_count,
            )
            .cast()
        }
    }
}

impl Source {
    /// # Safety
    /// As for [`Grouping::new`], with the table as the input.
    unsafe fn of_table(
        root: *mut PlannerInfo,
        table: *mut RelOptInfo,
        grouped: *mut RelOptInfo,
        mut needs: Needs,
        groups_count: f64,
    ) -> Result<Source, Obstacle> {
        if !needs.dependent.is_empty() {
            return Err(Obstacle::Other("a column is neither a grouping key nor aggregated"));
        }
        // SAFETY: see above. An aggregate with `DISTINCT` has a clause for each argument.
        unsafe {
            let mut keys = needs.keys.clone();
            for call in needs.distinct.clone() {
                if (*call).aggfnoid.to_u32() != pg_sys::F_COUNT_ANY || !(*call).aggorder.is_null() {
                    return Err(Obstacle::Other(
                        "of the aggregates with DISTINCT, only count is supported",
                    ));
                }
                let value = outputs::input(&*call).expect("count has an argument");
                outputs::type_of(value)?;
                translate::require_identity(
                    value,
                    (*lists::pointers::<pg_sys::SortGroupClause>((*call).aggdistinct)[0]).eqop,
                )?;
                keys.push(needs.new_key(target::counted_value(&*call)));
            }
            let scans = Scans::new(root, table, grouped, Partial::new(root, &keys, &needs.aggregates))?;
            let has_distinct = !needs.distinct.is_empty();
            let are_few = groups_count <= GATHERED_GROUPS_MAX
                || groups_count * GROUP_ROWS_MIN <= (*table).rows && scans.fits(groups_count)
                || eligibility::is_forced();
            let merged = match needs
                .keys
                .iter()
                .try_for_each(|key| translate::require_identity(key.expression, (*key.clause).eqop))
            {
                Ok(()) => {
                    needs.aggregates.extend(needs.distinct.iter().map(|call| call.cast()));
                    Some(target::target(root, &needs.keys, &needs.aggregates))
                }
                Err(_) if are_few && !has_distinct => None,
                Err(obstacle) => return Err(obstacle),
            };
            Ok(Source::Table {
                scans,
                merged,
                has_distinct,
            })
        }
    }
}
