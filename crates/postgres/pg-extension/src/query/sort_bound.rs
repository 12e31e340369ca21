//! The sorts that keep only their first rows, as for `ORDER BY … LIMIT`. A node below one may drop what cannot be among those.
//!
//! The planner knows nothing of that. A sort learns its bound when its Limit node starts, or from the leader of a parallel plan.

use std::sync::atomic::{AtomicBool, Ordering};

use pg_scan::config::BOUND_ROWS_MAX;
use pg_scan::program::{Bound, Comparison};
use pg_scan::value::Type;

use crate::binding::pg_sys::{self, List, Node, Oid, SortState, TargetEntry};
use crate::query::translate::{self, Obstacle};
use crate::server::lists;

/// Whether a node that could use a bound has begun since the last statement was connected.
pub static HAS_STARTING: AtomicBool = AtomicBool::new(false);

/// A sort above a node, with none between them that changes, adds or counts rows.
#[derive(Clone, Copy)]
pub struct Sort(pub *mut SortState);

impl Sort {
    /// Offers a node to the sort above it.
    pub fn request() {
        HAS_STARTING.store(true, Ordering::Relaxed);
    }

    /// The bound, and the first key among the columns of the node below.
    ///
    /// # Safety
    /// The sort must be fetching its input, which must have these columns.
    pub unsafe fn bound(self, columns: *mut List) -> Option<(Bound, *mut Node)> {
        // SAFETY: see above. A sort has at least one key.
        unsafe {
            let (state, plan) = (&*self.0, &*(*self.0).ss.ps.plan.cast::<pg_sys::Sort>());
            let rows_count = u32::try_from(state.bound).ok();
            let key = (*lists::pointers::<TargetEntry>(columns)[*plan.sortColIdx as usize - 1])
                .expr
                .cast();
            let bound = Bound {
                rows_count: rows_count.filter(|count| state.bounded && (1..=BOUND_ROWS_MAX).contains(count))?,
                is_descending: is_descending(key, *plan.sortOperators, *plan.collations).ok()?,
                has_nulls_first: *plan.nullsFirst,
            };
            Some((bound, key))
        }
    }

    /// # Safety
    /// The sort must exist.
    pub unsafe fn has_further_keys(self) -> bool {
        // SAFETY: see above.
        1 < unsafe { (*(*self.0).ss.ps.plan.cast::<pg_sys::Sort>()).numCols }
    }
}

/// The direction in which an operator sorts a key, if the evaluator knows that order.
///
/// # Safety
/// The key must be an expression, and a transaction must be open.
pub unsafe fn is_descending(key: *mut Node, operator: Oid, collation: Oid) -> Result<bool, Obstacle> {
    // SAFETY: see above.
    unsafe {
        let function = pg_sys::get_opcode(operator);
        // `char(n)` is sorted without its padding.
        let is_padded = [pg_sys::F_BPCHARLT, pg_sys::F_BPCHARGT].contains(&function.to_u32());
        match translate::comparison(function).filter(|_| !is_padded) {
            _ if translate::type_of(pg_sys::exprType(key)) == Some(Type::Text)
                && !translate::orders_by_bytes(collation) =>
            {
                Err(Obstacle::Collation(collation))
            }
            Some(Comparison::Less) => Ok(false),
            Some(Comparison::Greater) => Ok(true),
            _ => Err(Obstacle::Function(function)),
        }
    }
}
