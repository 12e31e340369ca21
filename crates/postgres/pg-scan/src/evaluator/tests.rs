//! The evaluator at the edges of PostgreSQL's rules and of its own limits.

mod generator;
mod model;
mod seeded;
mod table;

use super::{Evaluator, ProgramError, Visible};
use crate::bloom::KeyHash;
use crate::config::{
    BLOOM_PAUSE_ROWS, BLOOM_SAMPLE_ROWS, DEPTH_MAX, GROUPS_BYTES_MAX, LIST_ELEMENTS_MAX, SCALE_MAX, STEPS_MAX,
};
use crate::groups::key;
use crate::outcome::HandBack;
use crate::page::{ITEMS_MAX, Page};
use crate::program::Expression::{self, Constant};
use crate::program::Operator::{Add, Divide, Modulo, Multiply, Subtract};
use crate::program::{Bound, ColumnIndex, Comparison, Encoding, Function};
use crate::value::Value::{self, Float, Integer, Null};
use crate::value::{Decimal, Type};
use table::{COMPRESSED, EXTERNAL, Row, Table, arithmetic, compare, numeric, text};

fn single(values: impl IntoIterator<Item = Value>) -> Vec<Row> {
    values.into_iter().map(|value| vec![value]).collect()
}

fn items(evaluator: &mut Evaluator, page: &Page) -> Result<Vec<u16>, HandBack> {
    evaluator.evaluate(page, Visible::All)?;
    Ok((0..evaluator.rows().len())
        .map(|row| evaluator.rows().item(row))
        .collect())
}

fn filter(table: &Table, conditions: Vec<Expression>, page: &Page) -> Result<Vec<u16>, HandBack> {
    items(&mut Evaluator::new(&table.select(&[0], conditions)).unwrap(), page)
}

fn aggregate(table: &Table, function: Function, argument: Expression, rows: &[Row]) -> Result<Value, HandBack> {
    let mut evaluator = Evaluator::new(&table.group(vec![], vec![(function, argument)])).unwrap();
    evaluator.evaluate(&table.page(rows), Visible::All)?;
    Ok(model::take_groups(&mut evaluator)[0].states[0].1.clone())
}

#[test]
fn arithmetic_fails_where_postgresql_raises_an_error() {
    let check = |data_type, left, operator, right, expected: Option<Value>| {
        let table = Table::new(&[data_type; 2]);
        let (expression, rows) = (
            arithmetic(table.column(0), operator, table.column(1)),
            [vec![left, right]],
        );
        assert_eq!(
            aggregate(&table, Function::Max, expression, &rows),
            expected.ok_or(HandBack::Arithmetic),
            "{rows:?}"
        );
    };
    check(Type::Int2, Integer(32_767), Add, Integer(1), None);
    check(Type::Int4, Integer(i32::MIN.into()), Divide, Integer(-1), None);
    check(Type::Int8, Integer(i64::MIN), Modulo, Integer(-1), Some(Integer(0)));
    check(Type::Int8, Null, Divide, Integer(0), Some(Null));
    check(Type::Float4, Float(1e30), Multiply, Float(1e30), None);
    check(Type::Float4, Float(1e-30), Multiply, Float(1e-30), None);
    check(Type::Float4, Float(1e8), Add, Float(1.0), Some(Float(1e8)));
    check(Type::Float8, Float(1.0), Divide, Float(f64::INFINITY), Some(Float(0.0)));
    check(Type::Date, Integer(i32::MAX.into()), Subtract, Integer(5), None);
}

#[test]
fn a_null_ends_the_conditions_but_not_an_and() {
    let table = Table::new(&[Type::Bool, Type::Int4]);
    let fails = Expression::IsNull(arithmetic(table.column(1), Divide, table.column(1)).into());
    let (both, page) = (vec![table.column(0), fails], table.page(&[vec![Null, Integer(0)]]));
    assert_eq!(filter(&table, both.clone(), &page), Ok(vec![]));
    assert_eq!(
        filter(&table, vec![Expression::And(both)], &page),
        Err(HandBack::Arithmetic)
    );
}

#[test]
fn numerics_keep_their_display_scales() {
    let table = Table::new(&[Type::Numeric]);
    let rows = single(["1.0", "20000", "1.000", "1.00"].map(numeric));
    let square = arithmetic(table.column(0), Multiply, table.column(0));
    assert_eq!(
        aggregate(&table, Function::Sum, square, &rows),
        Ok(numeric("400000003.000000"))
    );
    assert_eq!(
        aggregate(&table, Function::Min, table.column(0), &rows),
        Ok(numeric("1.00"))
    );
}

#[test]
fn numerics_of_every_length_and_scale_are_decoded() {
    // The second column keeps the value away from the end of the page, where only the general decoder reads.
    let table = Table::new(&[Type::Numeric, Type::Uuid]);
    for scale in 0..=SCALE_MAX {
        for power in (0..=18).map(|exponent| 10_i128.pow(exponent)) {
            for unscaled in [power, 1 - power, power + 1] {
                let value = Value::Numeric(Decimal { unscaled, scale });
                let rows = [vec![value.clone(), Value::Bytes(vec![0xFF; 16])]];
                assert_eq!(aggregate(&table, Function::Min, table.column(0), &rows), Ok(value));
            }
        }
    }
}

#[test]
fn special_and_long_numerics_are_handed_back() {
    let table = Table::new(&[Type::Numeric]);
    let sum = |value| aggregate(&table, Function::Sum, table.column(0), &single([numeric("1"), value]));
    for header in [0xC0, 0xD0, 0xF0] {
        assert_eq!(sum(Value::Bytes(vec![0, header])), Err(HandBack::Numeric));
    }
    assert_eq!(sum(numeric("9223372036854775807")), Ok(numeric("9223372036854775808")));
    assert_eq!(sum(numeric("9223372036854775808")), Err(HandBack::Numeric));
}

#[test]
fn a_bound_may_have_more_digits_than_a_value() {
    let table = Table::new(&[Type::Numeric]);
    let page = table.page(&single(["-5000.01", "-5000.00", "9223372036854775807"].map(numeric)));
    let below = |bound| {
        let condition = compare(
            table.column(0),
            Comparison::Less,
            Constant(numeric(bound), Type::Numeric),
        );
        filter(&table, vec![condition], &page).unwrap()
    };
    assert_eq!(below("-5000.00000000000000000001"), [1]);
    assert_eq!(below("-4999.99999999999999999999"), [1, 2]);
    assert_eq!(below("9223372036854775808"), [1, 2, 3]);
}

#[test]
fn toast_is_handed_back_only_if_it_is_read() {
    let table = Table::new(&[Type::Text, Type::Bool]);
    for stored in [EXTERNAL, COMPRESSED] {
        let page = table.page(&[
            vec![Value::Bytes(stored.into()), Integer(0)],
            vec![text("a"), Integer(1)],
        ]);
        let is_a = Expression::In(table.column(0).into(), vec![text("a")]);
        assert_eq!(filter(&table, vec![table.column(1), is_a.clone()], &page), Ok(vec![2]));
        assert_eq!(filter(&table, vec![is_a], &page), Err(HandBack::Toast));
    }
}

#[test]
fn pages_may_be_new_or_full_or_have_dead_items() {
    let table = Table::new(&[Type::Bool]);
    let is_null = Expression::Or(vec![table.column(0), Expression::ColumnIsNull(ColumnIndex(0))]);
    let count = |page: &Page| filter(&table, vec![is_null.clone()], page).map(|items| items.len());
    assert_eq!(count(&[0; _]), Ok(0));
    let mut page = table.page(&single(vec![Null; ITEMS_MAX]));
    assert_eq!(count(&page), Ok(ITEMS_MAX));
    // The first line pointer becomes `LP_DEAD`.
    page[26] |= 1;
    assert_eq!(count(&page), Ok(ITEMS_MAX - 1));
    let mut evaluator = Evaluator::new(&table.select(&[], vec![])).unwrap();
    for item in [0, 1, 292] {
        assert_eq!(
            evaluator.evaluate(&page, Visible::Items(&[item])),
            Err(HandBack::Layout)
        );
    }
}

#[test]
fn groups_are_limited_in_size() {
    let table = Table::new(&[Type::Text]);
    let mut evaluator = Evaluator::new(&table.group(vec![table.column(0)], vec![])).unwrap();
    for (width, rows_count, limit) in [
        (6, 128, GROUPS_BYTES_MAX / 48 + 128),
        (4_096, 1, GROUPS_BYTES_MAX / 4_096),
    ] {
        let mut keys = Vec::new();
        while !evaluator.is_full() {
            let rows = single(
                (keys.len()..)
                    .take(rows_count)
                    .map(|key| text(&format!("{key:width$}"))),
            );
            evaluator.evaluate(&table.page(&rows), Visible::All).unwrap();
            keys.extend(rows);
        }
        assert!((limit * 9 / 10..=limit).contains(&keys.len()));
        assert_eq!(
            evaluator.evaluate(&table.page(&keys[..1]), Visible::All),
            Err(HandBack::Memory)
        );
        assert!(
            model::take_groups(&mut evaluator)
                .into_iter()
                .map(|group| group.keys)
                .eq(keys)
        );
    }
}

#[test]
fn different_keys_with_one_hash_do_not_share_a_group() {
    let table = Table::new(&[Type::Int8; 2]);
    let tags = key::mix(0, 0x0101);
    let rows = [1, 2].map(|first| {
        [first, key::mix(tags, first)]
            .map(|key| Integer(key.cast_signed()))
            .to_vec()
    });
    let mut evaluator = Evaluator::new(&table.group(vec![table.column(0), table.column(1)], vec![])).unwrap();
    evaluator.evaluate(&table.page(&rows), Visible::All).unwrap();
    let (records, shape) = (evaluator.take_groups(), evaluator.shape().unwrap());
    let hashes = Vec::from_iter(records.iter(shape).map(|record| record.hash()));
    assert_eq!(hashes, [hashes[0]; 2]);
}

#[test]
fn a_sum_with_too_many_digits_continues_in_another_record() {
    let table = Table::new(&[Type::Numeric]);
    let values = ["9000000000000000000", "0.000000000000000000000000000001"].map(numeric);
    let mut evaluator = Evaluator::new(&table.group(vec![], vec![(Function::Sum, table.column(0))])).unwrap();
    evaluator
        .evaluate(&table.page(&single(values.clone())), Visible::All)
        .unwrap();
    let states = model::take_groups(&mut evaluator)
        .into_iter()
        .flat_map(|group| group.states);
    assert!(states.eq(values.map(|value| (1, value))));
}

#[test]
fn a_bound_keeps_the_best_rows_so_far_and_their_ties() {
    let table = Table::new(&[Type::Numeric]);
    let mut values = ["5", "7.0", "8", "7", "1", "5.00"].map(numeric).to_vec();
    values.insert(3, Null);
    let kept = |is_descending, has_nulls_first| {
        let mut program = table.select(&[], vec![]);
        let bound = Bound {
            rows_count: 2,
            is_descending,
            has_nulls_first,
        };
        program.bound = Some((table.column(0), bound));
        items(
            &mut Evaluator::new(&program).unwrap(),
            &table.page(&single(values.clone())),
        )
        .unwrap()
    };
    assert_eq!(kept(false, false), [1, 2, 5, 6, 7]);
    assert_eq!(kept(false, true), [1, 2, 4, 6]);
    assert_eq!(kept(true, false), [1, 2, 3, 5]);
    assert_eq!(kept(true, true), [1, 2, 3, 4]);
}

#[test]
fn a_bloom_filter_applies_while_it_removes_rows() {
    let table = Table::new(&[Type::Int4, Type::Text]);
    let mut program = table.select(&[], vec![]);
    program.join_keys.push(vec![table.column(0), table.column(1)]);
    let mut evaluator = Evaluator::new(&program).unwrap();
    let [hit, miss, null] = [Integer(0), Integer(1), Null].map(|key| vec![key, text("a")]);
    let toast = table.page(&[vec![Integer(0), Value::Bytes(EXTERNAL.into())]]);
    let (hits, mixed) = (table.page(&vec![hit.clone(); 128]), table.page(&[miss, hit, null]));
    assert_eq!(items(&mut evaluator, &mixed), Ok(vec![1, 2, 3]));

    evaluator.set_bloom_filter(
        0,
        Some([KeyHash::EMPTY.with_integer(0).with_bytes(b"a")].into_iter().collect()),
    );
    assert_eq!(items(&mut evaluator, &mixed), Ok(vec![2]));
    assert_eq!(items(&mut evaluator, &toast), Ok(vec![1]));
    assert_eq!(evaluator.take_counts().removed_by_bloom_filters, 2);

    for (rows_count, expected) in [(BLOOM_SAMPLE_ROWS, vec![1, 2, 3]), (BLOOM_PAUSE_ROWS, vec![2])] {
        (0..rows_count / 128).for_each(|_| evaluator.evaluate(&hits, Visible::All).unwrap());
        assert_eq!(items(&mut evaluator, &mixed), Ok(expected));
    }
    evaluator.set_bloom_filter(0, None);
    assert_eq!(items(&mut evaluator, &mixed), Ok(vec![1, 2, 3]));
}

#[test]
fn programs_with_wrong_types_or_beyond_a_limit_are_refused() {
    use ProgramError::{Limit, Unsupported};
    let table = Table::new(&[Type::Bool, Type::Text]);
    let check = |condition, error| assert_eq!(Evaluator::new(&table.select(&[], vec![condition])).err(), Some(error));
    let like = |pattern: &str| Expression::Like(table.column(1).into(), pattern.into(), Encoding::Utf8);
    let list = |elements| Expression::In(table.column(1).into(), elements);
    check(table.column(1), Unsupported("operand type"));
    check(
        Expression::Column(ColumnIndex(1), Type::Bool),
        Unsupported("column type"),
    );
    check(Expression::ColumnIsNull(ColumnIndex(2)), Unsupported("column"));
    check(Constant(Integer(2), Type::Bool), Unsupported("constant"));
    check(list(vec![Integer(1)]), Unsupported("list element"));
    check(like("a\\"), Unsupported("pattern"));
    check(like(&"%a_".repeat(200)), Limit("text operations"));
    check(list(vec![Null; LIST_ELEMENTS_MAX + 1]), Limit("list elements"));
    check(list(vec![text(&"a".repeat(1 << 20))]), Limit("constants"));
    check(Expression::And(vec![table.column(0); STEPS_MAX]), Limit("steps"));
    check(
        (0..DEPTH_MAX).fold(table.column(0), |inner, _| Expression::Not(inner.into())),
        Limit("nesting"),
    );
    assert_eq!(
        Evaluator::new(&table.select(&[1, 0], vec![])).err(),
        Some(Unsupported("projection"))
    );
}
