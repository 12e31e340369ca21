//! Partial aggregation of a large table below its joins with small ones.
//!
//! The table is grouped by the columns that the joins and the grouping keys read. Each partial group then joins as all its rows would
//! have. The joins keep the order and the methods that the planner has chosen for the rows.
//!
//! Invariant: nothing that can fail is evaluated below the joins, where it would also see the rows that have no match.

use super::scans::Scans;
use super::target::{self, Needs, Partial};
use super::{outputs, tables};
use crate::binding::pg_sys::JoinType::{JOIN_ANTI, JOIN_INNER, JOIN_LEFT, JOIN_RIGHT, JOIN_SEMI};
use crate::binding::pg_sys::{self, Aggref, JoinPath, Node, NodeTag, Path, PathTarget, PlannerInfo, RelOptInfo, Var};
use crate::query::eligibility;
use crate::query::node::allocate;
use crate::query::translate::{self, Obstacle};
use crate::server::{lists, nodes};

/// With fewer joined rows for each partial group, the joins save less than the groups cost.
const GROUP_ROWS_MIN: f64 = 8.0;

/// A join whose largest table is aggregated first. Its pointers are the planner's.
pub struct Star {
    root: *mut PlannerInfo,
    table: *mut RelOptInfo,
    joined: *mut RelOptInfo,
    grouped: *mut RelOptInfo,
    scans: Scans,
    /// The table's columns that pass through the joins, and its partial aggregates.
    columns: Vec<*mut Node>,
    aggregates: Vec<*mut Node>,
    /// What the final aggregation reads.
    target: *mut PathTarget,
}

impl Star {
    /// # Safety
    /// `root` must be planning this grouping of `joined`, and `table` must be one of its relations.
    pub unsafe fn new(
        root: *mut PlannerInfo,
        table: *mut RelOptInfo,
        joined: *mut RelOptInfo,
        grouped: *mut RelOptInfo,
        mut needs: Needs,
    ) -> Result<Star, Obstacle> {
        // SAFETY: see above.
        unsafe {
            check_query(root, &*table, &needs)?;
            let (columns, coarser_keys) = needed_columns(&*table, &needs);
            let mut keys = Vec::new();
            for &column in &columns {
                outputs::type_of(column)?;
                let key = needs.new_key(column);
                translate::require_identity(column, (*key.clause).eqop)?;
                keys.push(key);
            }
            if keys.is_empty() {
                return Err(Obstacle::Other("the table is joined without a condition"));
            }
            let partial = Partial {
                coarser_keys: lists::from_pointers(coarser_keys),
                ..Partial::new(root, &keys, &needs.aggregates)
            };
            let scans = Scans::new(root, table, grouped, partial)?;
            if scans.outputs.sums_floats() {
                return Err(Obstacle::Other(
                    "a sum of floats could overflow for rows that the join removes",
                ));
            }
            let gains = scans.groups_count * GROUP_ROWS_MIN <= (*table).rows.min((*joined).rows)
                && scans.fits(scans.groups_count);
            if !gains && !eligibility::is_forced() {
                return Err(Obstacle::Other(
                    "the columns that the join and the grouping read have too many values",
                ));
            }
            let star = Star {
                target: target::target(root, &needs.keys, &[needs.dependent, needs.aggregates.clone()].concat()),
                aggregates: needs.aggregates,
                root,
                table,
                joined,
                grouped,
                scans,
                columns,
            };
            match star.path(false) {
                Some(_) => Ok(star),
                None => Err(Obstacle::Other("the table's place among the joins does not allow it")),
            }
        }
    }

    /// The joined partial groups. A parallel path is a partial one.
    pub fn path(&self, is_parallel: bool) -> Option<*mut Path> {
        // SAFETY: the paths are the planner's, and the rewritten one has all columns of the target.
        unsafe {
            let stock = match is_parallel {
                true => *lists::pointers((*self.joined).partial_pathlist)
                    .first()
                    .filter(|_| (*self.grouped).consider_parallel)?,
                false => (*self.joined).cheapest_total_path,
            };
            Some(pg_sys::create_projection_path(self.root, self.grouped, self.rewrite(stock)?, self.target).cast())
        }
    }

    /// Copies the paths between this one and the table's scan, with the partial groups in place of the rows.
    unsafe fn rewrite(&self, stock: *mut Path) -> Option<*mut Path> {
        // SAFETY: each path is cast to the type of its tag, and the three kinds of join begin with a `JoinPath`.
        unsafe {
            pg_sys::check_stack_depth();
            let (copy, input): (*mut Path, _) = match nodes::tag(stock) {
                _ if !(*stock).param_info.is_null() => return None,
                NodeTag::T_ProjectionPath => return self.rewrite((*stock.cast::<pg_sys::ProjectionPath>()).subpath),
                NodeTag::T_GatherPath => {
                    let copy = allocate(*stock.cast::<pg_sys::GatherPath>());
                    (copy.cast(), &raw mut (*copy).subpath)
                }
                NodeTag::T_Path | NodeTag::T_CustomPath | NodeTag::T_AppendPath => return self.replace_scan(stock),
                NodeTag::T_HashPath => self.join_input(allocate(*stock.cast::<pg_sys::HashPath>()).cast())?,
                NodeTag::T_MergePath => self.join_input(allocate(*stock.cast::<pg_sys::MergePath>()).cast())?,
                NodeTag::T_NestPath => self.join_input(allocate(*stock.cast::<pg_sys::NestPath>()).cast())?,
                _ => return None,
            };
            let (rows, groups) = (&**input, self.rewrite(*input)?);
            *input = groups;
            let mut columns = target::columns(lists::pointers((*(*stock).pathtarget).exprs));
            columns.retain(|&column| !is_of(&*self.table, column) || target::contains(&self.columns, column));
            (*copy).pathtarget = target::target(self.root, &[], &[columns, self.aggregates.clone()].concat());
            let share = ((*groups).rows / rows.rows).min(1.0);
            (*copy).rows = (share * (*stock).rows).ceil();
            (*copy).total_cost = (*groups).total_cost + share * ((*stock).total_cost - rows.total_cost).max(0.0);
            (*copy).startup_cost = (*groups).startup_cost;
            (*copy).parallel_safe &= (*groups).parallel_safe;
            Some(copy)
        }
    }

    /// The join, and the place of its input that has the table, if the join returns that input's rows as they are.
    unsafe fn join_input(&self, join: *mut JoinPath) -> Option<(*mut Path, *mut *mut Path)> {
        // SAFETY: a join has two inputs.
        unsafe {
            let conditions = pg_sys::extract_actual_clauses((*join).joinrestrictinfo, false);
            let is_outer = pg_sys::bms_is_member((*self.table).relid as i32, (*(*(*join).outerjoinpath).parent).relids);
            let input = match (is_outer, (*join).jointype) {
                _ if pg_sys::contain_subplans(conditions.cast()) => return None,
                (true, JOIN_INNER | JOIN_LEFT | JOIN_SEMI | JOIN_ANTI) => &raw mut (*join).outerjoinpath,
                (false, JOIN_INNER | JOIN_RIGHT) if nodes::tag(join) != NodeTag::T_NestPath => {
                    &raw mut (*join).innerjoinpath
                }
                _ => return None,
            };
            Some((join.cast(), input))
        }
    }

    unsafe fn replace_scan(&self, scan: *mut Path) -> Option<*mut Path> {
        // SAFETY: the path is the planner's, and the new one stands for the same table.
        unsafe {
            let workers_count = (*scan).parallel_workers;
            let is_plain =
                (*scan).parent == self.table && (*scan).pathkeys.is_null() && tables::scans_sequentially(scan);
            if !is_plain || (workers_count != 0 && self.scans.workers_count().is_none()) {
                return None;
            }
            let groups = self.scans.path(workers_count);
            (*groups).parent = self.table;
            Some(groups)
        }
    }
}

unsafe fn check_query(root: *mut PlannerInfo, table: &RelOptInfo, needs: &Needs) -> Result<(), Obstacle> {
    // SAFETY: the caller vouches for the query. An aggregate's filter is null or an expression.
    unsafe {
        let (query, aggregates) = (
            (*root).parse,
            needs.aggregates.iter().map(|call| &*call.cast::<Aggref>()),
        );
        let inputs = aggregates
            .flat_map(|call| [outputs::input(call), Some(call.aggfilter.cast())])
            .flatten();
        let inputs = Vec::from_iter(inputs.filter(|input| !input.is_null()));
        let reason = if !needs.distinct.is_empty() {
            "an aggregate above a join has DISTINCT"
        } else if !(*root).placeholder_list.is_null() || (*root).hasLateralRTEs || (*query).hasTargetSRFs {
            "the join has lateral references, set-returning functions, or expressions below an outer join"
        } else if !target::columns(needs.aggregates.iter().copied())
            .into_iter()
            .all(|column| is_of(table, column))
        {
            "an aggregate reads another table"
        } else if pg_sys::contain_volatile_functions(query.cast()) {
            "the query has a volatile function"
        } else if needs.keys.iter().any(|key| pg_sys::contain_subplans(key.expression)) {
            "a grouping key has a subquery"
        } else if !inputs.into_iter().all(|input| translate::cannot_fail(input)) {
            "the argument of an aggregate could fail for rows that the join removes"
        } else {
            return Ok(());
        };
        Err(Obstacle::Other(reason))
    }
}

/// The table's columns that are read above the joins. If one is read only by grouping keys of that column alone, any of its values
/// with the same keys will do. Those keys are the second result.
unsafe fn needed_columns(table: &RelOptInfo, needs: &Needs) -> (Vec<*mut Node>, Vec<*mut Node>) {
    // SAFETY: the caller vouches for the query. `attr_needed` has the relations that read each column, and zero for the final target.
    unsafe {
        let is_joined = |&column: &*mut Node| {
            let readers = *table
                .attr_needed
                .add(((*column.cast::<Var>()).varattno - table.min_attr) as usize);
            nodes::members(readers).any(|reader| reader != 0 && reader != table.relid as i32)
        };
        let mut exact = target::columns(lists::pointers((*table.reltarget).exprs));
        exact.retain(|column| is_of(table, *column) && is_joined(column));
        exact.extend(&needs.dependent);
        let mut coarser = Vec::new();
        for key in needs.keys.iter().map(|key| key.expression) {
            match target::columns([key])[..] {
                [column]
                    if column != key
                        && pg_sys::pull_paramids(key.cast()).is_null()
                        && translate::is_supported(key, table.relid) =>
                {
                    coarser.push((key, column))
                }
                ref columns => exact.extend(columns),
            }
        }
        coarser.retain(|&(_, column)| !target::contains(&exact, column));
        let mut columns = target::columns(exact.into_iter().chain(coarser.iter().map(|(_, column)| *column)));
        columns.retain(|&column| is_of(table, column));
        (columns, Vec::from_iter(coarser.into_iter().map(|(key, _)| key)))
    }
}

unsafe fn is_of(table: &RelOptInfo, column: *mut Node) -> bool {
    // SAFETY: the tag is checked before the cast.
    unsafe { nodes::tag(column) == NodeTag::T_Var && (*column.cast::<Var>()).varno == table.relid as i32 }
}
