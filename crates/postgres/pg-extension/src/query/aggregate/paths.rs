//! The paths of an aggregation whose partial step is done by the evaluator.

use std::ptr::null_mut;

use super::outputs::Outputs;
use super::{plan, tables, target};
use crate::binding::pg_sys::{
    self, AggClauseCosts, AggSplit, AggStrategy, GroupPathExtraData, NodeTag, Path, PathTarget, PlannerInfo, RelOptInfo,
};
use crate::query::translate::Stage;
use crate::query::{cost, eligibility, settings};
use crate::server::{lists, nodes};
use crate::version::planner;

/// The evaluator's cost of grouping and aggregating a row, relative to the executor's.
const AGGREGATION_COST_SHARE: f64 = 0.25;

/// With smaller groups, converting and merging the partial states costs about as much as the evaluator saves.
const GROUP_ROWS_MIN: f64 = 8.0;

/// The initial size of the hash table for handed-back pages, which is allocated even if there are none.
const FALLBACK_GROUPS_MAX: f64 = 256.0;

/// Offers the planner paths that evaluate the aggregation of one table, which may have partitions or children.
///
/// # Safety
/// The arguments must be those of `create_upper_paths_hook` for a grouping.
pub unsafe fn add_paths(
    root: *mut PlannerInfo,
    input: *mut RelOptInfo,
    grouped: *mut RelOptInfo,
    extra: &GroupPathExtraData,
) {
    if !settings::is_enabled() || extra.flags as u32 & pg_sys::GROUPING_CAN_PARTIAL_AGG == 0 {
        return;
    }
    // SAFETY: see above.
    match unsafe { Grouping::new(root, input, grouped, extra) } {
        Some(grouping) if eligibility::is_forced() => grouping.replace_paths(),
        Some(grouping) => grouping.offer_paths(),
        None => {}
    }
}

/// An aggregation that the evaluator can do for at least one table. Its pointers are the planner's, and stay valid during the hook.
struct Grouping {
    root: *mut PlannerInfo,
    input: *mut RelOptInfo,
    grouped: *mut RelOptInfo,
    keys: *mut pg_sys::List,
    having: *mut pg_sys::List,
    input_columns: *mut PathTarget,
    partial: *mut PathTarget,
    groups_count: f64,
    /// The tables that the evaluator takes, each with its estimated number of groups.
    evaluated: Vec<(*mut RelOptInfo, f64)>,
    /// Partitions that are small, or better read by an index. They share one ordinary `Partial Aggregate`.
    others: Vec<*mut RelOptInfo>,
}

impl Grouping {
    /// # Safety
    /// As for [`add_paths`].
    unsafe fn new(
        root: *mut PlannerInfo,
        input: *mut RelOptInfo,
        grouped: *mut RelOptInfo,
        extra: &GroupPathExtraData,
    ) -> Option<Grouping> {
        // SAFETY: see above.
        unsafe {
            let (candidates, mut others): (Vec<_>, Vec<_>) = tables::leaves(root, input)?
                .into_iter()
                .partition(|&table| tables::is_candidate(root, table));
            let keys = (*(*root).parse).groupClause;
            if candidates.is_empty() || !pg_sys::grouping_is_hashable(keys) || !pg_sys::grouping_is_sortable(keys) {
                return None;
            }
            let input_columns = target::input(root, &*input)?;
            let partial = target::partial(root, &*(*grouped).reltarget, extra.havingQual)?;
            let outputs = Outputs::translate(lists::pointers((*partial).exprs), Stage::Planning((*input).relid))?;
            let mut evaluated = Vec::new();
            for table in candidates {
                let columns = target::inherited(root, partial, input, table);
                let groups_count = estimate_groups(root, table, columns, &outputs);
                let groups_max = outputs
                    .groups_capacity((*partial).width as usize)
                    .min((*table).rows / GROUP_ROWS_MIN);
                let gains = keys.is_null() || groups_count <= groups_max || eligibility::is_forced();
                // Parallel workers change the order of the additions too.
                let may_reorder = (*grouped).consider_parallel && (*table).rel_parallel_workers != 0;
                if outputs.sums_floats() && !may_reorder {
                    return None;
                }
                if gains && tables::can_evaluate(root, table, columns) {
                    evaluated.push((table, groups_count));
                } else {
                    others.push(table);
                }
            }
            let groups_count = estimate_groups(root, input, partial, &outputs);
            let having = extra.havingQual.cast();
            (!evaluated.is_empty()).then_some(Grouping {
                root,
                input,
                grouped,
                keys,
                having,
                input_columns,
                partial,
                groups_count,
                evaluated,
                others,
            })
        }
    }

    fn offer_paths(&self) {
        for workers_count in [Some(0), self.workers_count()].into_iter().flatten() {
            let partial = self.partial_path(workers_count);
            let sorted = (!self.keys.is_null()).then_some(AggStrategy::AGG_SORTED);
            for strategy in sorted.into_iter().chain([self.unsorted_strategy()]) {
                // SAFETY: the path produces the grouped relation.
                unsafe { pg_sys::add_path(self.grouped, self.final_path(partial, strategy, self.groups_count)) };
            }
        }
    }

    /// Replaces each aggregation of a sequential scan. Strategy and estimates are kept, so that the rest of the plan stays the same.
    fn replace_paths(&self) {
        // SAFETY: the tag names a path's type. The list stays in the order of its costs.
        unsafe {
            let replacement = |stock: *mut Path| {
                let (strategy, groups_count) = match nodes::tag(stock) {
                    _ if !tables::scans_sequentially(stock) => return stock,
                    NodeTag::T_AggPath => {
                        let stock = &*nodes::cast::<pg_sys::AggPath>(stock);
                        (stock.aggstrategy, stock.numGroups)
                    }
                    NodeTag::T_GroupPath => (AggStrategy::AGG_SORTED, self.groups_count),
                    _ => return stock,
                };
                let workers_count = self.workers_count().filter(|_| tables::gathers(stock)).unwrap_or(0);
                let path = self.final_path(self.partial_path(workers_count), strategy, groups_count);
                planner::copy_estimates(&*stock, &mut *path);
                path
            };
            let paths = lists::pointers((*self.grouped).pathlist);
            (*self.grouped).pathlist = lists::from_pointers(paths.into_iter().map(replacement));
        }
    }

    /// The number of workers with which PostgreSQL would scan the input, if all its tables can be scanned in parallel.
    fn workers_count(&self) -> Option<i32> {
        // SAFETY: these are the planner's relations and paths.
        unsafe {
            let mut tables = self.evaluated.iter().map(|(table, _)| table).chain(&self.others);
            let is_possible =
                (*self.grouped).consider_parallel && tables.all(|&table| !(*table).partial_pathlist.is_null());
            let cheapest = *lists::pointers::<Path>((*self.input).partial_pathlist).first()?;
            is_possible.then_some((*cheapest).parallel_workers)
        }
    }

    fn unsorted_strategy(&self) -> AggStrategy::Type {
        if self.keys.is_null() {
            AggStrategy::AGG_PLAIN
        } else {
            AggStrategy::AGG_HASHED
        }
    }

    fn final_path(&self, mut partial: *mut Path, strategy: AggStrategy::Type, groups_count: f64) -> *mut Path {
        let Grouping {
            root,
            grouped,
            keys,
            having,
            ..
        } = *self;
        let split = AggSplit::AGGSPLIT_FINAL_DESERIAL;
        // SAFETY: the input returns the partial target, as in `add_paths_to_grouping_rel`.
        unsafe {
            if strategy == AggStrategy::AGG_SORTED && !(*root).group_pathkeys.is_null() {
                partial = pg_sys::create_sort_path(root, grouped, partial, (*root).group_pathkeys, -1.0).cast();
            }
            let (target, costs) = ((*grouped).reltarget, self.costs(split));
            pg_sys::create_agg_path(
                root,
                grouped,
                partial,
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

    /// The partial groups of all tables, from all processes.
    fn partial_path(&self, workers_count: i32) -> *mut Path {
        let scans: Vec<_> = self
            .evaluated
            .iter()
            .map(|&(table, groups_count)| self.evaluated_path(table, groups_count, workers_count))
            .collect();
        // SAFETY: the paths are new, and all that are appended or gathered here return the partial target.
        unsafe {
            let mut path = match scans[..] {
                [only] if (*only).parent == self.input => only,
                _ => self.append(self.input, &scans, self.partial, workers_count),
            };
            if !self.others.is_empty() {
                path = self.append(
                    self.grouped,
                    &[path, self.others_path(workers_count)],
                    self.partial,
                    workers_count,
                );
            }
            if workers_count == 0 {
                return path;
            }
            let mut rows_count = (*path).rows * f64::from(workers_count);
            pg_sys::create_gather_path(self.root, self.grouped, path, self.partial, null_mut(), &mut rows_count).cast()
        }
    }

    fn evaluated_path(&self, table: *mut RelOptInfo, groups_count: f64, workers_count: i32) -> *mut Path {
        // SAFETY: the table is a leaf of the input, and the paths that are changed are new. A sequential scan can project.
        unsafe {
            let scan = pg_sys::create_seqscan_path(self.root, table, null_mut(), workers_count);
            (*scan).parallel_aware = false;
            (*scan).pathtarget = target::inherited(self.root, self.input_columns, self.input, table);
            let partial = target::inherited(self.root, self.partial, self.input, table);
            let fallback = self.partial_aggregate(scan, partial, groups_count.min(FALLBACK_GROUPS_MAX));

            let costs = self.costs(AggSplit::AGGSPLIT_INITIAL_SERIAL);
            let hashing_cost = pg_sys::cpu_operator_cost * f64::from(self.keys.as_ref().map_or(0, |keys| keys.length));
            let row_cost = AGGREGATION_COST_SHARE * (costs.transCost.per_tuple + hashing_cost);
            let startup_cost = cost::scan(self.root, table, workers_count) + row_cost * (*scan).rows;
            let estimates = Path {
                rows: groups_count,
                startup_cost,
                total_cost: startup_cost + (pg_sys::cpu_tuple_cost + costs.finalCost.per_tuple) * groups_count,
                ..*scan
            };
            let mut path = Path {
                parent: table,
                parallel_aware: 0 < workers_count,
                ..*fallback
            };
            planner::copy_estimates(&estimates, &mut path);
            plan::custom_path(path, fallback)
        }
    }

    fn others_path(&self, workers_count: i32) -> *mut Path {
        // SAFETY: the tables are leaves of the input, and have partial paths if there are workers.
        unsafe {
            let columns = self.input_columns;
            let scan = |&table: &*mut RelOptInfo| {
                let cheapest = match workers_count {
                    0 => (*table).cheapest_total_path,
                    _ => lists::pointers((*table).partial_pathlist)[0],
                };
                let columns = target::inherited(self.root, columns, self.input, table);
                pg_sys::create_projection_path(self.root, table, cheapest, columns).cast()
            };
            let scans: Vec<_> = self.others.iter().map(scan).collect();
            let rows = self.append(self.input, &scans, columns, workers_count);
            self.partial_aggregate(rows, self.partial, self.groups_count.min((*rows).rows))
        }
    }

    fn partial_aggregate(&self, rows: *mut Path, target: *mut PathTarget, groups_count: f64) -> *mut Path {
        let Grouping {
            root, grouped, keys, ..
        } = *self;
        let (strategy, split) = (self.unsorted_strategy(), AggSplit::AGGSPLIT_INITIAL_SERIAL);
        let costs = self.costs(split);
        // SAFETY: the rows have the labeled keys and the aggregates' inputs, as in `create_partial_grouping_paths`.
        unsafe {
            pg_sys::create_agg_path(
                root,
                grouped,
                rows,
                target,
                strategy,
                split,
                keys,
                null_mut(),
                &costs,
                groups_count,
            )
        }
        .cast()
    }

    /// If `parent` is a partitioned table and the paths belong to its partitions, PostgreSQL prunes them at run time.
    fn append(
        &self,
        parent: *mut RelOptInfo,
        paths: &[*mut Path],
        target: *mut PathTarget,
        workers_count: i32,
    ) -> *mut Path {
        let list = lists::from_pointers(paths.iter().copied());
        let (whole, partial) = if workers_count == 0 {
            (list, null_mut())
        } else {
            (null_mut(), list)
        };
        // SAFETY: the paths are unparameterized, return the columns of the target, and are partial if there are workers.
        unsafe {
            let is_aware = 0 < workers_count && pg_sys::enable_parallel_append;
            let append = pg_sys::create_append_path(
                self.root,
                parent,
                whole,
                partial,
                null_mut(),
                null_mut(),
                workers_count,
                is_aware,
                -1.0,
            );
            (*append).path.pathtarget = target;
            // An `Append` takes over the order of its only input, which is not needed.
            (*append).path.pathkeys = null_mut();
            append.cast()
        }
    }

    fn costs(&self, split: AggSplit::Type) -> AggClauseCosts {
        let mut costs = AggClauseCosts::default();
        // SAFETY: the planner has preprocessed the aggregates, and the costs start at zero.
        unsafe { pg_sys::get_agg_clause_costs(self.root, split, &mut costs) };
        costs
    }
}

/// # Safety
/// The partial target must refer to the columns of the relation, which `root` is planning.
unsafe fn estimate_groups(
    root: *mut PlannerInfo,
    relation: *mut RelOptInfo,
    partial: *mut PathTarget,
    outputs: &Outputs,
) -> f64 {
    // SAFETY: see above.
    unsafe {
        let estimate = |keys: Vec<*mut pg_sys::Node>| {
            pg_sys::estimate_num_groups(
                root,
                lists::from_pointers(keys),
                (*relation).rows,
                null_mut(),
                null_mut(),
            )
        };
        let (mut all, mut unbounded, mut bounded_count) = (Vec::new(), Vec::new(), 1.0);
        for (key, values_max) in lists::pointers((*partial).exprs)
            .into_iter()
            .zip(outputs.key_values_max())
        {
            all.push(key);
            match values_max {
                Some(values_max) => bounded_count *= values_max,
                None => unbounded.push(key),
            }
        }
        estimate(all).min(estimate(unbounded) * bounded_count)
    }
}
