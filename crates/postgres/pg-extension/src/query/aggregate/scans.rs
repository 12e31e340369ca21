//! The path of the partial groups of one table, which may have partitions or children.

use std::ptr::null_mut;

use super::outputs::Outputs;
use super::target::Partial;
use super::{estimates, plan, tables};
use crate::binding::pg_sys::{self, AggClauseCosts, AggSplit, AggStrategy, Path, PathTarget, PlannerInfo, RelOptInfo};
use crate::query::cost;
use crate::query::translate::Obstacle;
use crate::server::lists;
use crate::version::planner;

/// The evaluator's cost of grouping and aggregating a row, relative to the executor's.
const AGGREGATION_COST_SHARE: f64 = 0.25;

/// The initial size of the hash table for handed-back pages, which is allocated even if there are none.
const FALLBACK_GROUPS_MAX: f64 = 256.0;

/// A partial aggregation that the evaluator can do for at least one table. Its pointers are the planner's.
pub struct Scans {
    root: *mut PlannerInfo,
    relation: *mut RelOptInfo,
    grouped: *mut RelOptInfo,
    partial: Partial,
    pub outputs: Outputs,
    /// The groups of the whole relation.
    pub groups_count: f64,
    /// The tables that the evaluator takes, each with its estimated number of groups.
    evaluated: Vec<(*mut RelOptInfo, f64)>,
    /// Partitions that are small, or better read by an index. They share one ordinary `Partial Aggregate`.
    others: Vec<*mut RelOptInfo>,
}

impl Scans {
    /// # Safety
    /// `root` must have made the paths of the relation, and be planning this grouping. The aggregation must refer to the relation alone.
    pub unsafe fn new(
        root: *mut PlannerInfo,
        relation: *mut RelOptInfo,
        grouped: *mut RelOptInfo,
        partial: Partial,
    ) -> Result<Scans, Obstacle> {
        // SAFETY: see above.
        unsafe {
            let describe = |partial: &Partial| {
                Outputs::new(
                    &lists::pointers((*partial.output).exprs),
                    &lists::pointers(partial.coarser_keys),
                )
            };
            let outputs = describe(&partial)?;
            let (mut evaluated, mut others, mut obstacle) = (
                Vec::new(),
                Vec::new(),
                Obstacle::Other("no table is scanned sequentially"),
            );
            for table in tables::leaves(root, relation).unwrap_or_default() {
                if !tables::is_candidate(root, table) {
                    others.push(table);
                    continue;
                }
                // Parallel workers change the order of the additions too.
                if outputs.sums_floats() && !((*grouped).consider_parallel && (*table).rel_parallel_workers != 0) {
                    return Err(Obstacle::Other(
                        "floats are summed only where parallel workers are allowed",
                    ));
                }
                let own = describe(&partial.inherited(root, relation, table))?;
                match tables::check_program(root, table, &own) {
                    Ok(()) => evaluated.push((table, estimates::groups(root, own.keys(), (*table).rows))),
                    Err(found) => {
                        obstacle = found;
                        others.push(table);
                    }
                }
            }
            if evaluated.is_empty() {
                return Err(obstacle);
            }
            Ok(Scans {
                groups_count: estimates::groups(root, outputs.keys(), (*relation).rows),
                root,
                relation,
                grouped,
                partial,
                outputs,
                evaluated,
                others,
            })
        }
    }

    /// Whether the evaluator can hold about so many groups.
    pub fn fits(&self, groups_count: f64) -> bool {
        /// The header, the slots in the hash table, and the counts of the states.
        const OVERHEAD_BYTES: f64 = 64.0;
        // SAFETY: the target is the planner's, and the limit follows from settings.
        unsafe {
            groups_count * (f64::from((*self.partial.output).width) + OVERHEAD_BYTES)
                <= pg_sys::get_hash_memory_limit() as f64 / 2.0
        }
    }

    /// The number of workers with which PostgreSQL would scan the relation, if all its tables can be scanned in parallel.
    pub fn workers_count(&self) -> Option<i32> {
        // SAFETY: these are the planner's relations and paths.
        unsafe {
            let mut tables = self.evaluated.iter().map(|(table, _)| table).chain(&self.others);
            let is_possible =
                (*self.grouped).consider_parallel && tables.all(|&table| !(*table).partial_pathlist.is_null());
            let cheapest = *lists::pointers::<Path>((*self.relation).partial_pathlist).first()?;
            is_possible.then_some((*cheapest).parallel_workers)
        }
    }

    /// The partial groups of all tables. With workers, it is a partial path.
    pub fn path(&self, workers_count: i32) -> *mut Path {
        let scan = |&(table, groups_count): &(_, _)| self.evaluated_path(table, groups_count, workers_count);
        let scans = Vec::from_iter(self.evaluated.iter().map(scan));
        let path = match scans[..] {
            // SAFETY: the path is new.
            [only] if unsafe { (*only).parent } == self.relation => only,
            _ => self.append(self.relation, &scans, self.partial.output, workers_count),
        };
        match self.others.is_empty() {
            true => path,
            false => self.append(
                self.grouped,
                &[path, self.others_path(workers_count)],
                self.partial.output,
                workers_count,
            ),
        }
    }

    fn evaluated_path(&self, table: *mut RelOptInfo, groups_count: f64, workers_count: i32) -> *mut Path {
        // SAFETY: the table is a leaf of the relation, and the paths that are changed are new. A sequential scan can project.
        unsafe {
            let partial = self.partial.inherited(self.root, self.relation, table);
            let scan = pg_sys::create_seqscan_path(self.root, table, null_mut(), workers_count);
            (*scan).parallel_aware = false;
            (*scan).pathtarget = partial.input;
            let fallback = self.partial_aggregate(scan, partial.output, groups_count.min(FALLBACK_GROUPS_MAX));

            let costs = costs(self.root, AggSplit::AGGSPLIT_INITIAL_SERIAL);
            let hashing_cost = pg_sys::cpu_operator_cost * lists::cells(partial.clauses).len() as f64;
            let row_cost = AGGREGATION_COST_SHARE * (costs.transCost.per_tuple + hashing_cost);
            let startup_cost = cost::scan(self.root, table, workers_count) + row_cost * (*scan).rows;
            let rows = groups_count.min((*scan).rows);
            let estimates = Path {
                rows,
                startup_cost,
                total_cost: startup_cost + (pg_sys::cpu_tuple_cost + costs.finalCost.per_tuple) * rows,
                ..*scan
            };
            let mut path = Path {
                parent: table,
                parallel_aware: 0 < workers_count,
                ..*fallback
            };
            planner::copy_estimates(&estimates, &mut path);
            plan::scan_path(path, fallback, partial.coarser_keys)
        }
    }

    fn others_path(&self, workers_count: i32) -> *mut Path {
        // SAFETY: the tables are leaves of the relation, and have partial paths if there are workers.
        unsafe {
            let columns = self.partial.input;
            let scan = |&table: &*mut RelOptInfo| {
                let cheapest = match workers_count {
                    0 => (*table).cheapest_total_path,
                    _ => lists::pointers((*table).partial_pathlist)[0],
                };
                let columns = self.partial.inherited(self.root, self.relation, table).input;
                pg_sys::create_projection_path(self.root, table, cheapest, columns).cast()
            };
            let scans: Vec<_> = self.others.iter().map(scan).collect();
            let rows = self.append(self.relation, &scans, columns, workers_count);
            self.partial_aggregate(rows, self.partial.output, self.groups_count.min((*rows).rows))
        }
    }

    fn partial_aggregate(&self, rows: *mut Path, target: *mut PathTarget, groups_count: f64) -> *mut Path {
        let (root, grouped, keys) = (self.root, self.grouped, self.partial.clauses);
        let (strategy, split) = (unsorted_strategy(keys), AggSplit::AGGSPLIT_INITIAL_SERIAL);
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
                &costs(root, split),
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
}

/// The strategy of an aggregation with these grouping clauses that needs no sorted input.
pub fn unsorted_strategy(keys: *mut pg_sys::List) -> AggStrategy::Type {
    if keys.is_null() {
        AggStrategy::AGG_PLAIN
    } else {
        AggStrategy::AGG_HASHED
    }
}

/// # Safety
/// `root` must be planning a grouping.
pub unsafe fn costs(root: *mut PlannerInfo, split: AggSplit::Type) -> AggClauseCosts {
    let mut costs = AggClauseCosts::default();
    // SAFETY: the planner has preprocessed the aggregates, and the costs start at zero.
    unsafe { pg_sys::get_agg_clause_costs(root, split, &mut costs) };
    costs
}
