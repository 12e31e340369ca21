//! Random programs against the model, and on damaged pages.

use test_support::{scaled, seed};

use super::generator::Generator;
use super::model::{self, Group};
use super::table::{Row, Table};
use crate::evaluator::like::Pattern;
use crate::evaluator::{Evaluator, ProgramError, Visible};
use crate::outcome::{HandBack, RowCounts};
use crate::page::{AlignedPage, Page};
use crate::program::{ColumnIndex, Output, Program};
use crate::rows::{Field, Rows};
use crate::value::Value;

#[test]
fn random_programs_agree_with_the_model() {
    let (cases_count, pages_count) = (scaled(3_000, 200_000), 4);
    let mut evaluated_count = 0;
    for case in 0..cases_count {
        let mut generator = Generator::new(case);
        let program = generator.program();
        let context = format!(
            "seed {}, case {case}: {:?} {:?}",
            seed(),
            program.conditions,
            program.output
        );
        let mut evaluator = match Evaluator::new(&program) {
            Err(ProgramError::Limit(_)) => continue,
            result => result.expect(&context),
        };
        let mut groups = Vec::new();
        for page in 1..=pages_count {
            evaluated_count += u64::from(check_page(
                &mut generator,
                &program,
                &mut evaluator,
                &mut groups,
                &context,
            ));
            if page == pages_count || generator.chance(20) {
                // As text, NaN equals itself and -0 differs from 0.
                assert_eq!(
                    format!("{:?}", model::take_groups(&mut evaluator)),
                    format!("{groups:?}"),
                    "{context}"
                );
                groups.clear();
            }
        }
    }
    let percent = 100 * evaluated_count / (cases_count * pages_count);
    assert!((75..95).contains(&percent), "{percent}% of the pages were evaluated");
}

#[test]
fn like_agrees_with_the_model() {
    let mut generator = Generator::new(0);
    for _ in 0..scaled(30_000, 5_000_000) {
        let (text, (pattern, encoding)) = (generator.text(), generator.pattern());
        let matches = Pattern::new(&pattern, encoding).unwrap().matches(&text);
        assert_eq!(
            matches,
            model::like(&text, &pattern, encoding),
            "{text:?} LIKE {pattern:?} in {encoding:?}"
        );
    }
}

#[test]
fn damaged_pages_and_packed_rows_cause_no_panic() {
    let (mut evaluated_count, mut refused_count) = (0, 0);
    for case in 0..scaled(500, 50_000) {
        let mut generator = Generator::new(case);
        let (program, rows) = (generator.program(), generator.rows());
        let Ok(mut evaluator) = Evaluator::new(&program) else {
            continue;
        };
        let (intact, count) = generator.table.fill(&rows);
        let upper = usize::from(u16::from_le_bytes([intact[14], intact[15]]));
        for _ in 0..50 {
            let mut page = intact;
            let part = if generator.chance(20) {
                0..24 + 4 * count
            } else {
                upper..page.len()
            };
            damage(&mut generator, &mut page[part]);
            let outcome = evaluator.evaluate(&page, Visible::All);
            evaluated_count += usize::from(outcome.is_ok());
            refused_count += usize::from(outcome == Err(HandBack::Layout));
            let (mut packed, mut unpacked, mut buffer) = (Vec::new(), Rows::new(&program), AlignedPage::default());
            evaluator.rows().pack(&page, &mut packed);
            unpacked.unpack(&packed, &mut buffer).unwrap();
            damage(&mut generator, &mut packed);
            match unpacked.unpack(&packed, &mut buffer) {
                Ok(()) => unpacked.pack(&buffer.0, &mut packed),
                Err(_) => assert!(unpacked.is_empty()),
            }
        }
    }
    assert!(
        1_000 < evaluated_count && 1_000 < refused_count,
        "{evaluated_count} evaluated, {refused_count} refused"
    );
}

fn damage(generator: &mut Generator, bytes: &mut [u8]) {
    for _ in 0..generator.pick(&[1, 4, 20]).min(bytes.len()) {
        let byte = &mut bytes[generator.below(bytes.len())];
        let choices = [0, 1, 0xFF, *byte ^ 1 << generator.below(8), generator.below(256) as u8];
        *byte = generator.pick(&choices);
    }
}

/// Gives one page to the evaluator and to the model, and returns whether it was evaluated.
fn check_page(
    generator: &mut Generator,
    program: &Program,
    evaluator: &mut Evaluator,
    groups: &mut Vec<Group>,
    context: &str,
) -> bool {
    let rows = generator.rows();
    let (page, count) = generator.table.fill(&rows);
    let visible_percent = generator.pick(&[100, 70]);
    let items: Vec<u16> = (1..=count as u16)
        .filter(|_| generator.chance(visible_percent))
        .collect();
    let mut new_groups = groups.clone();
    let expected = items.iter().try_fold(Vec::new(), |mut passed, &item| {
        let row = &rows[usize::from(item) - 1];
        passed.extend(model::scan(program, row, &mut new_groups)?.then_some((item, row)));
        Some(passed)
    });
    let visible = if items.len() == count {
        Visible::All
    } else {
        Visible::Items(&items)
    };
    let passed = match (evaluator.evaluate(&page, visible), expected) {
        (Ok(()), Some(passed)) => passed,
        // The model's numbers have more digits.
        (Err(HandBack::Numeric), _) | (Err(_), None) => {
            assert!(evaluator.rows().is_empty(), "{context}");
            return false;
        }
        (outcome, expected) => panic!("{outcome:?}, but the model gives {expected:?}; {context}"),
    };
    *groups = new_groups;
    let (visible, removed_by_conditions) = (items.len() as u64, (items.len() - passed.len()) as u64);
    let counts = RowCounts {
        visible,
        removed_by_conditions,
        ..RowCounts::default()
    };
    assert_eq!(evaluator.take_counts(), counts, "{context}");
    if let Output::Rows(projection) = &program.output {
        let (mut packed, mut unpacked, mut buffer) = (Vec::new(), Rows::new(program), AlignedPage::default());
        evaluator.rows().pack(&page, &mut packed);
        unpacked.unpack(&packed, &mut buffer).unwrap();
        let mut copy = [0xFF; _];
        evaluator.rows().copy_datums(&page, &mut copy);
        assert!(
            has_rows(&generator.table, projection, evaluator.rows(), &copy, &passed),
            "{context}"
        );
        assert!(
            has_rows(&generator.table, projection, &unpacked, &buffer.0, &passed),
            "{context}"
        );
    }
    true
}

fn has_rows(table: &Table, projection: &[ColumnIndex], rows: &Rows, page: &Page, expected: &[(u16, &Row)]) -> bool {
    let has_field = |row: usize, position: usize| {
        let column = usize::from(projection[position].0);
        match (rows.field(row, position), expected[row].1.get(column)) {
            (Field::Missing, None) | (Field::Null, Some(Value::Null)) => true,
            (Field::At(offset), Some(value)) => {
                let (offset, (datum, alignment)) = (usize::from(offset), table.datum(column, value));
                offset.is_multiple_of(alignment) && page[offset..].starts_with(&datum)
            }
            _ => false,
        }
    };
    let has_row = |row: usize| {
        rows.item(row) == expected[row].0 && (0..projection.len()).all(|position| has_field(row, position))
    };
    rows.len() == expected.len() && (0..rows.len()).all(has_row)
}
