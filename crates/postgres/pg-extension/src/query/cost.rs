//! What the planner is told about the cost of a scan.
//!
//! The estimate is that of a sequential scan, less a saving that is deliberately too small. Serial and parallel scans get the same
//! saving, so the planner uses parallel workers wherever it would without the feature.

use std::ptr::{from_ref, null_mut};

use pg_scan::config::BOUND_ROWS_MAX;

use crate::binding::pg_sys::{self, Cost, Path, PlannerInfo, RelOptInfo};
use crate::query::translate::{Obstacle, Stage};
use crate::query::{conditions, eligibility, node, sort_bound};
use crate::server::lists;

/// The share that is saved of the CPU cost of the evaluated conditions, and of the rows that they remove.
const SAVED_SHARE: f64 = 0.5;
/// The fields that a scan may pass on for each row of the table. A sequential scan extracts fields lazily, and wins beyond this.
const FIELDS_PER_ROW_MAX: f64 = 3.0;
/// The same if a join's Bloom filter may remove rows first.
const JOINED_FIELDS_PER_ROW_MAX: f64 = 8.0;
/// The further fields that each row pays for which the evaluator removes.
const FIELDS_PER_REMOVED_ROW: f64 = 8.0;
/// The pages that a scan under a `LIMIT` must be expected to read, to pay for its start.
const LIMITED_PAGES_MIN: f64 = 32.0;

/// The total cost of a scan with this many parallel workers, without its target list.
///
/// # Safety
/// `rel` must be an eligible relation of `root`.
pub unsafe fn scan(root: *mut PlannerInfo, rel: *mut RelOptInfo, workers: i32) -> Cost {
    // SAFETY: an eligible relation is a table without lateral references.
    unsafe {
        (*pg_sys::create_seqscan_path(root, rel, null_mut(), workers)).total_cost - saving(root, rel).unwrap_or(0.0)
    }
}

/// How much less a scan of rows costs than a sequential scan, unless it could be slower.
///
/// # Safety
/// `rel` must be an eligible relation of `root`.
pub unsafe fn saving(root: *mut PlannerInfo, rel: *mut RelOptInfo) -> Result<Cost, Obstacle> {
    if eligibility::is_forced() {
        return Ok(0.0);
    }
    // SAFETY: the planner's structures are valid, and it has cached the conditions' costs in `set_baserel_size_estimates`.
    unsafe {
        let rel = &*rel;
        if ends_early(&*root, rel) {
            return Err(Obstacle::Other("a limit is expected to end it within its first pages"));
        }
        // This approximates `order_qual_clauses`, which runs only for the chosen path.
        let mut remaining = conditions::per_row(rel.baserestrictinfo);
        remaining.sort_by(|one, other| one.eval_cost.per_tuple.total_cmp(&other.eval_cost.per_tuple));
        remaining.sort_by_key(|condition| condition.security_level);
        let positions = conditions::evaluated(&remaining, rel.relid).into_iter().rev();
        let evaluated: Vec<_> = positions.map(|position| remaining.remove(position)).collect();

        let list = lists::from_pointers(evaluated.iter().map(|&condition| from_ref(condition).cast_mut()));
        let passing = match limit(root, remaining.is_empty()) {
            Some(Ok(())) => 0.0,
            _ => pg_sys::clauselist_selectivity(root, list, 0, pg_sys::JoinType::JOIN_INNER, null_mut()),
        };
        if let (Some(first), []) = (remaining.first(), &evaluated[..]) {
            return Err(conditions::obstacle(first, rel.relid));
        }
        let remaining = lists::from_pointers(remaining.iter().map(|condition| condition.clause));
        let used = eligibility::attributes(&[(*rel.reltarget).exprs, remaining], rel.relid);
        let columns_count = rel.max_attr as usize;
        // A sequential scan passes whole rows on as they are stored. Here they are taken apart, and often put together again.
        let fields_count = match used.contains(&0) || columns_count <= used.len() {
            true => 2 * (columns_count + 1),
            false => used.len(),
        };
        let fields_max = match remaining.is_null() && rel.has_eclass_joins {
            true => JOINED_FIELDS_PER_ROW_MAX,
            false => FIELDS_PER_ROW_MAX,
        };
        if fields_max + (1.0 - passing) * FIELDS_PER_REMOVED_ROW < passing * fields_count as f64 {
            let of_limit = limit(root, remaining.is_null()).and_then(Result::err);
            return Err(of_limit.unwrap_or(Obstacle::Other("it returns too many rows and columns to gain anything")));
        }
        let conditions_cost: Cost = evaluated.iter().map(|condition| condition.eval_cost.per_tuple).sum();
        let row_cost = conditions_cost + (1.0 - passing) * pg_sys::cpu_tuple_cost;
        let partial_paths = lists::pointers::<Path>(rel.partial_pathlist).into_iter();
        let workers = partial_paths.map(|path| (*path).parallel_workers).max().unwrap_or(0);
        Ok(SAVED_SHARE * row_cost * rel.tuples / f64::from(workers + 1))
    }
}

/// Whether the scan is expected to use the bound of a sort, if the query only sorts its rows and returns the first ones.
///
/// # Safety
/// `root` must be planning its scans.
pub unsafe fn limit(root: *mut PlannerInfo, has_all_conditions: bool) -> Option<Result<(), Obstacle>> {
    // SAFETY: the planner's structures are valid. The query's expressions refer to its only relation, which may be the table's parent.
    unsafe {
        let (query, mut relid) = (&*(*root).parse, 0);
        let is_plain = !(query.hasAggs || query.hasWindowFuncs || query.hasTargetSRFs)
            && [query.groupClause, query.groupingSets, query.distinctClause] == [null_mut(); 3]
            && !query.limitCount.is_null()
            && pg_sys::bms_get_singleton_member((*root).all_baserels, &mut relid);
        let clause = *lists::pointers::<pg_sys::SortGroupClause>(query.sortClause)
            .first()
            .filter(|_| is_plain)?;
        let key = pg_sys::get_sortgroupclause_expr(clause, (*root).processed_tlist);
        let is_harmless = |column| column == key || conditions::is_harmless(column, &[]);
        Some(if !has_all_conditions {
            Err(Obstacle::Other("PostgreSQL evaluates a condition"))
        } else if f64::from(BOUND_ROWS_MAX) < (*root).limit_tuples
            || query.limitOption == pg_sys::LimitOption::LIMIT_OPTION_WITH_TIES
        {
            Err(Obstacle::Other("the limit is too large, or includes ties"))
        } else if !node::expressions((*root).processed_tlist).into_iter().all(is_harmless) {
            Err(Obstacle::Other(
                "a column of the result could fail for the rows that are dropped",
            ))
        } else {
            let translated = Stage::Planning(relid as _).value(key);
            translated
                .and_then(|_| sort_bound::is_descending(key, (*clause).sortop, pg_sys::exprCollation(key)))
                .map(drop)
        })
    }
}

/// Whether a `LIMIT` or `EXISTS` is expected to end the scan within its first pages.
unsafe fn ends_early(root: &PlannerInfo, rel: &RelOptInfo) -> bool {
    // SAFETY: the planner's structures are valid.
    unsafe {
        // From one upwards, the fraction is a number of rows.
        1.0 <= root.tuple_fraction
            && root.query_pathkeys.is_null()
            && !(*root.parse).hasAggs
            && root.tuple_fraction / rel.rows * f64::from(rel.pages) < LIMITED_PAGES_MIN
            && pg_sys::bms_num_members(root.all_baserels) == 1
    }
}
