//! The number of groups. The planner expects as many values of `date_trunc('day', t)` or of `id % 10` as of their columns.

use std::ptr::null_mut;

use pg_scan::program::{Call, Expression, Operator};
use pg_scan::time::{DAY, SECOND, TimeFunction, Unit};
use pg_scan::value::{Type, Value};

use super::target;
use crate::binding::pg_sys::{self, Node, NodeTag, PlannerInfo};
use crate::query::translate::Stage;
use crate::server::{lists, nodes};

/// The groups that this many rows form.
///
/// # Safety
/// The keys must be expressions of the query that `root` is planning.
pub unsafe fn groups(root: *mut PlannerInfo, keys: impl IntoIterator<Item = *mut Node>, rows_count: f64) -> f64 {
    // SAFETY: see above.
    unsafe {
        let estimate = |keys: Vec<_>| {
            pg_sys::estimate_num_groups(root, lists::from_pointers(keys), rows_count, null_mut(), null_mut())
        };
        let (mut all, mut unbounded, mut bounded_count) = (Vec::new(), Vec::new(), 1.0);
        for key in keys {
            all.push(key);
            match key_values_max(root, key) {
                Some(values_max) => bounded_count *= values_max,
                None => unbounded.push(key),
            }
        }
        estimate(all).min(estimate(unbounded) * bounded_count).round()
    }
}

unsafe fn key_values_max(root: *mut PlannerInfo, key: *mut Node) -> Option<f64> {
    // SAFETY: the caller vouches for the key, and the tag is checked before the cast.
    unsafe {
        let columns = target::columns([key]);
        let first = *columns
            .first()
            .filter(|&&column| nodes::tag(column) == NodeTag::T_Var && column != key)?;
        let translated = Stage::Planning((*first.cast::<pg_sys::Var>()).varno as _)
            .value(key)
            .ok()?;
        values_max(&translated, &|| (columns.len() == 1).then(|| duration(root, first))?)
    }
}

/// The number of values that a key's form allows. `duration` is that between the first and the last value of its column.
fn values_max(key: &Expression, duration: &dyn Fn() -> Option<f64>) -> Option<f64> {
    let periods = |length: i64| duration().map(|duration| 1.0 + duration / length as f64);
    match key {
        Expression::Constant(..) => Some(1.0),
        Expression::Arithmetic(Operator::Modulo, _, divisor) => match **divisor {
            Expression::Constant(Value::Integer(divisor), _) => Some((divisor as f64).abs().max(1.0)),
            _ => None,
        },
        Expression::Case(arms, otherwise) => {
            let results = arms.iter().map(|(_, result)| result).chain([&**otherwise]);
            results.map(|result| values_max(result, duration)).sum()
        }
        Expression::Cast(operand, Type::Date) => values_max(operand, duration).or_else(|| periods(DAY)),
        Expression::Cast(operand, _) => values_max(operand, duration),
        Expression::Call(Call::Time { function, .. }, operand) => match *function {
            TimeFunction::Extract(Unit::Year | Unit::Isoyear) => periods(365 * DAY),
            TimeFunction::Extract(unit) => cycle(unit),
            TimeFunction::Truncate(unit) => periods(length(unit)),
            TimeFunction::Bin { stride, .. } => periods(stride),
            TimeFunction::ToLocal | TimeFunction::ToUtc => values_max(operand, duration),
        },
        _ => None,
    }
}

fn cycle(field: Unit) -> Option<f64> {
    Some(match field {
        Unit::Quarter => 4.0,
        Unit::Dow | Unit::Isodow => 7.0,
        Unit::Month => 12.0,
        Unit::Hour => 24.0,
        Unit::Day => 31.0,
        Unit::Week => 53.0,
        Unit::Minute => 60.0,
        Unit::Doy => 366.0,
        _ => return None,
    })
}

fn length(unit: Unit) -> i64 {
    match unit {
        Unit::Second => SECOND,
        Unit::Minute => 60 * SECOND,
        Unit::Hour => 3600 * SECOND,
        Unit::Day => DAY,
        Unit::Week => 7 * DAY,
        Unit::Month => 30 * DAY,
        Unit::Quarter => 91 * DAY,
        _ => 365 * DAY,
    }
}

/// The microseconds between the ends of the histogram of a date or timestamp column.
unsafe fn duration(root: *mut PlannerInfo, column: *mut Node) -> Option<f64> {
    let (mut statistics, mut slot) = (pg_sys::VariableStatData::default(), pg_sys::AttStatsSlot::default());
    // SAFETY: the caller vouches for the column. The slot has values of its type, and is freed before the row that it comes from.
    unsafe {
        let time: fn(usize) -> f64 = match pg_sys::getBaseType(pg_sys::exprType(column)) {
            pg_sys::DATEOID => |date| f64::from(date as i32) * DAY as f64,
            pg_sys::TIMESTAMPOID | pg_sys::TIMESTAMPTZOID => |timestamp| timestamp as i64 as f64,
            _ => return None,
        };
        pg_sys::examine_variable(root, column, 0, &mut statistics);
        let row = Some(statistics.statsTuple).filter(|row| !row.is_null())?;
        let (kind, part) = (
            pg_sys::STATISTIC_KIND_HISTOGRAM as i32,
            pg_sys::ATTSTATSSLOT_VALUES as i32,
        );
        let has_histogram =
            pg_sys::get_attstatsslot(&mut slot, row, kind, pg_sys::InvalidOid, part) && 0 < slot.nvalues;
        let duration = has_histogram
            .then(|| time((*slot.values.add(slot.nvalues as usize - 1)).value()) - time((*slot.values).value()));
        pg_sys::free_attstatsslot(&mut slot);
        statistics
            .freefunc
            .inspect(|free| crate::binding::pg_guard_ffi_boundary(|| free(row)));
        duration.map(f64::abs)
    }
}
