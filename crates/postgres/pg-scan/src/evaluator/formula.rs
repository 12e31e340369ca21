//! Compiled expressions: a list of steps without loops or jumps, each of which writes its own register.
//!
//! Invariant: a step reads only the registers of earlier steps.

use super::arithmetic::{Binary, Unary};
use super::batch::Batch;
use super::branch::{self, Branch};
use super::calls;
use super::compare::{self, Bounds, Set};
use super::like::Pattern;
use super::load::{self, Load};
use super::text::{NewTexts, Texts};
use super::vector::{Kind, Scalar, Vector};
use crate::outcome::HandBack;
use crate::page::Page;
use crate::program::{Call, ColumnIndex, Comparison};
use crate::value::Type;

/// The position of a step, and of its result.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Register(pub usize);

/// The result of an expression.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Operand {
    pub register: Register,
    pub data_type: Type,
}

impl Operand {
    pub fn kind(self) -> Kind {
        Kind::of(self.data_type)
    }
}

/// The rows for which a step runs.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scope {
    Batch,
    /// The rows that an [`Operation::Narrow`] has kept.
    Branch(Register),
}

#[derive(PartialEq)]
pub(super) struct Step {
    pub scope: Scope,
    pub operation: Operation,
}

#[derive(PartialEq)]
pub(super) enum Operation {
    Constant(Scalar),
    Load(Load),
    ColumnIsNull { column: ColumnIndex, is_missing_null: bool },
    Unary(Unary, Register),
    Binary(Binary, Register, Register),
    Compare(Comparison, Kind, [Register; 2]),
    Within(Bounds, Register),
    In(Set, Register),
    Like(Pattern, Register),
    TrimPadding(Register),
    IsNull(Register),
    Narrow(Branch, Register),
    Connect(Branch, Register, Register),
    Choose([Register; 3]),
    Call(Call, Register),
    Lookup(Vec<(i64, Scalar)>, Register),
}

pub(super) struct Formula {
    steps: Vec<Step>,
    constants: Vec<u8>,
    new_texts: NewTexts,
    last_column: Option<ColumnIndex>,
    vectors: Vec<Vector>,
    selections: Vec<Vec<u16>>,
}

impl Formula {
    pub fn new(steps: Vec<Step>, constants: Vec<u8>) -> Formula {
        let columns = steps.iter().filter_map(|step| match step.operation {
            Operation::Load(Load { column, .. }) | Operation::ColumnIsNull { column, .. } => Some(column),
            _ => None,
        });
        let vectors = steps.iter().map(|step| match step.operation {
            Operation::Constant(scalar) => Vector::repeat(scalar),
            _ => Vector::repeat(Scalar::new(0)),
        });
        Formula {
            last_column: columns.max(),
            vectors: vectors.collect(),
            selections: vec![Vec::new(); steps.len()],
            steps,
            new_texts: NewTexts {
                constants_bytes: constants.len(),
                ..NewTexts::default()
            },
            constants,
        }
    }

    /// Computes all registers for the batch's selection.
    pub fn run(&mut self, page: &Page, batch: &mut Batch) -> Result<(), HandBack> {
        if batch.len() == 0 {
            return Ok(());
        }
        if let Some(column) = self.last_column {
            batch.locate(page, column)?;
        }
        self.constants.truncate(self.new_texts.constants_bytes);
        (0..self.steps.len()).try_for_each(|index| self.run_step(index, page, batch))
    }

    /// A result of the last run. It may be longer than the selection.
    pub fn vector(&self, operand: Operand) -> &Vector {
        &self.vectors[operand.register.0]
    }

    pub fn texts<'a>(&'a self, page: &'a Page) -> Texts<'a> {
        Texts {
            page,
            constants: &self.constants,
        }
    }

    fn run_step(&mut self, index: usize, page: &Page, batch: &Batch) -> Result<(), HandBack> {
        let Step { scope, operation } = &self.steps[index];
        let (vectors, later_vectors) = self.vectors.split_at_mut(index);
        let (selections, later_selections) = self.selections.split_at_mut(index);
        let (result, narrowed) = (&mut later_vectors[0], &mut later_selections[0]);
        let input = |register: &Register| &vectors[register.0];
        let texts = Texts {
            page,
            constants: &self.constants,
        };
        let rows = match scope {
            Scope::Batch => batch.selection(),
            Scope::Branch(register) => &selections[register.0],
        };
        if !matches!(operation, Operation::Constant(_)) {
            result.reset(rows.len());
        }
        match operation {
            _ if rows.is_empty() => narrowed.clear(),
            Operation::Constant(_) => {}
            Operation::Load(load) => load.run(page, batch, rows, result)?,
            Operation::ColumnIsNull {
                column,
                is_missing_null,
            } => load::is_null(batch, *column, *is_missing_null, rows, result),
            Operation::Unary(function, operand) => function.run(input(operand), result)?,
            Operation::Binary(function, left, right) => function.run(input(left), input(right), result)?,
            Operation::Compare(comparison, kind, operands) => {
                compare::compare(*comparison, *kind, texts, operands.each_ref().map(input), result);
            }
            Operation::Within(bounds, operand) => bounds.run(input(operand), result),
            Operation::In(set, operand) => set.run(texts, input(operand), result),
            Operation::Like(pattern, operand) => {
                result.map(input(operand), |text| i64::from(pattern.matches(texts.get(text))))
            }
            Operation::TrimPadding(operand) => result.map(input(operand), |text| texts.trim(text)),
            Operation::IsNull(operand) => result.fill(|position| Scalar::new(input(operand).nulls()[position].into())),
            Operation::Narrow(branch, condition) => {
                rows.clone_into(narrowed);
                branch.narrow(input(condition), narrowed);
            }
            Operation::Connect(branch, left, right) => branch.connect(input(left), input(right), result),
            Operation::Choose(operands) => branch::choose(operands.each_ref().map(input), result),
            Operation::Call(call, operand) => {
                self.new_texts.base = self.constants.len();
                self.new_texts.bytes.clear();
                calls::run(call, input(operand), texts, &mut self.new_texts, result)?;
                self.constants.extend_from_slice(&self.new_texts.bytes);
            }
            Operation::Lookup(pairs, operand) => calls::look_up(pairs, input(operand), result)?,
        }
        Ok(())
    }
}
