//! `date_trunc`, `date_bin`, `extract`, and conversions between time zones.

use pg_scan::program::{Call, Expression, Operator};
use pg_scan::time::{DAY, ORDINARY, SECOND, TimeFunction, Unit, Zone};
use pg_scan::value::{Decimal, Type, Value};

use super::functions::Time;
use super::tree::Tree;
use super::{Stage, Translator, has_time_zone, require, values, zones};
use crate::binding::pg_sys;

/// The spellings that all versions know. `date_trunc` has the units up to `year`.
const UNITS: [(Unit, &[&str]); 13] = [
    (Unit::Second, &["second", "seconds"]),
    (Unit::Minute, &["minute", "minutes"]),
    (Unit::Hour, &["hour", "hours"]),
    (Unit::Day, &["day", "days"]),
    (Unit::Week, &["week", "weeks"]),
    (Unit::Month, &["month", "months"]),
    (Unit::Quarter, &["quarter"]),
    (Unit::Year, &["year", "years"]),
    (Unit::Dow, &["dow"]),
    (Unit::Isodow, &["isodow"]),
    (Unit::Doy, &["doy"]),
    (Unit::Isoyear, &["isoyear"]),
    (Unit::Epoch, &["epoch"]),
];

impl<'a> Translator<'a> {
    pub(super) fn time(&mut self, function: Time, arguments: &[Tree<'a>], result: Type) -> Option<Expression> {
        Some(match (function, arguments) {
            (Time::Truncate, &[unit, time, ref zone @ ..]) => {
                let unit = self.unit(unit)?;
                require(!matches!(
                    unit,
                    Unit::Dow | Unit::Isodow | Unit::Doy | Unit::Isoyear | Unit::Epoch
                ))?;
                let zone = zone
                    .first()
                    .map_or_else(|| self.zone_of(time), |&name| self.named_zone(name))?;
                call(TimeFunction::Truncate(unit), zone, self.value(time)?)
            }
            (Time::Extract, &[unit, time]) => self.extract(self.unit(unit)?, time, result)?,
            (Time::Bin, &[stride, time, origin]) => {
                let stride = self.argument(stride, DAY, |datum| {
                    // SAFETY: the datum is an interval.
                    let interval = unsafe { datum.cast_mut_ptr::<pg_sys::Interval>().read_unaligned() };
                    let stride = i64::from(interval.day).checked_mul(DAY)?.checked_add(interval.time)?;
                    (interval.month == 0 && 0 < stride).then_some(stride)
                })?;
                let origin = self.argument(origin, 0, |datum| Some(datum.value() as i64))?;
                require(ORDINARY.contains(&origin))?;
                call(TimeFunction::Bin { stride, origin }, Zone::utc(), self.value(time)?)
            }
            (Time::Convert, &[ref name @ .., time]) => {
                let zone = name
                    .first()
                    .map_or_else(|| self.session_zone(), |&name| self.named_zone(name))?;
                let function = if has_time_zone(time) {
                    TimeFunction::ToLocal
                } else {
                    TimeFunction::ToUtc
                };
                match (call(function, zone, self.cast(time, Type::Timestamp)?), result) {
                    (converted, Type::Date) => Expression::Cast(converted.into(), result),
                    (converted, _) => converted,
                }
            }
            _ => return None,
        })
    }

    /// `extract` returns a `numeric`, and `date_part` a float.
    fn extract(&mut self, unit: Unit, time: Tree<'a>, result: Type) -> Option<Expression> {
        let is_date = time.base_type() == pg_sys::DATEOID;
        require(!(is_date && matches!(unit, Unit::Second | Unit::Minute | Unit::Hour)))?;
        let number = call(
            TimeFunction::Extract(unit),
            self.zone_of(time)?,
            self.cast(time, Type::Timestamp)?,
        );
        let converted = |number: Expression| Expression::Cast(number.into(), result);
        let scaled = |number: Expression, operator, factor, of| {
            Expression::Arithmetic(operator, number.into(), Expression::Constant(factor, of).into())
        };
        Some(match (unit, result) {
            (Unit::Epoch, _) if is_date => {
                converted(scaled(number, Operator::Divide, Value::Integer(SECOND), Type::Int8))
            }
            (Unit::Epoch | Unit::Second, Type::Numeric) => {
                let microsecond = Value::Numeric(Decimal { unscaled: 1, scale: 6 });
                scaled(converted(number), Operator::Multiply, microsecond, result)
            }
            (Unit::Epoch, _) => scaled(converted(number), Operator::Divide, Value::Float(SECOND as f64), result),
            // PostgreSQL rounds the fraction before it adds the seconds.
            (Unit::Second, _) => return None,
            _ => converted(number),
        })
    }

    fn unit(&self, name: Tree<'a>) -> Option<Unit> {
        self.argument(name, Unit::Day, |datum| {
            // SAFETY: the datum is a text.
            let name = unsafe { values::contents(datum) };
            let is_named = |names: &[&str]| names.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(name));
            UNITS.iter().find(|(_, names)| is_named(names)).map(|(unit, _)| *unit)
        })
    }

    fn zone_of(&self, time: Tree<'a>) -> Option<Zone> {
        if has_time_zone(time) {
            self.session_zone()
        } else {
            Some(Zone::utc())
        }
    }

    /// A plan may run in another zone than it was made in.
    fn session_zone(&self) -> Option<Zone> {
        match self.stage {
            Stage::Planning(_) => Some(Zone::utc()),
            Stage::Execution(_) => zones::of_session(),
        }
    }

    fn named_zone(&self, name: Tree<'a>) -> Option<Zone> {
        // SAFETY: the datum is a text.
        self.argument(name, Zone::utc(), |datum| unsafe {
            zones::named(values::contents(datum), datum)
        })
    }
}

fn call(function: TimeFunction, zone: Zone, time: Expression) -> Expression {
    Expression::Call(Call::Time { function, zone }, time.into())
}
