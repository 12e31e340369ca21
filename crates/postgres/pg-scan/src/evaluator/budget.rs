//! The limits that a program is checked against while it is compiled.

use units::PAGE_BYTES;

use crate::config::{
    BOUND_ROWS_MAX, COLUMNS_MAX, CONSTANTS_BYTES_MAX, LIST_ELEMENTS_MAX, OUTPUTS_MAX, PAGE_TEXT_BYTES_MAX, STEPS_MAX,
};
use crate::page::ITEMS_MAX;
use crate::program::{Bound, Call, Column, Output, Program, TextFunction};
use crate::value::Value;

/// Why the evaluator refuses a program. PostgreSQL's executor then runs the whole scan.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProgramError {
    /// It exceeds a limit of [`crate::config`].
    #[error("the program exceeds the limit on its {0}")]
    Limit(&'static str),
    /// A part has the wrong type, or a value that the evaluator cannot represent.
    #[error("the program has an unsupported {0}")]
    Unsupported(&'static str),
}

/// What all formulas of a program have used so far.
#[derive(Default)]
pub(super) struct Budget {
    steps: usize,
    list_elements: usize,
    constants_bytes: usize,
    /// The longest constant that may be read once for each row.
    repeated_bytes: usize,
    /// How often `LIKE` may read a text beyond once for each step.
    extra_passes: usize,
}

impl Budget {
    /// Checks everything in a program but its expressions.
    pub fn new(program: &Program) -> Result<Budget, ProgramError> {
        within(program.columns.len(), COLUMNS_MAX, "columns")?;
        within(program.join_keys.len(), OUTPUTS_MAX, "joins")?;
        let is_valid = |column: &Column| matches!(column.alignment, 1 | 2 | 4 | 8) && column.fixed_bytes != Some(0);
        require(program.columns.iter().all(is_valid), "column layout")?;
        let is_valid = |(_, bound): &(_, Bound)| (1..=BOUND_ROWS_MAX).contains(&bound.rows_count);
        require(program.bound.iter().all(is_valid), "bound")?;
        match &program.output {
            Output::Rows(projection) => {
                let exists = projection
                    .iter()
                    .all(|index| usize::from(index.0) < program.columns.len());
                require(
                    exists && projection.is_sorted_by(|left, right| left < right),
                    "projection",
                )?;
            }
            Output::Groups { keys, aggregates } => {
                within(keys.len() + aggregates.len(), OUTPUTS_MAX, "keys and aggregates")?
            }
        }
        Ok(Budget::default())
    }

    pub fn add_step(&mut self) -> Result<(), ProgramError> {
        self.steps += 1;
        self.check()
    }

    pub fn add_constant(&mut self, value: &Value) -> Result<(), ProgramError> {
        self.constants_bytes += value.text_bytes();
        self.repeated_bytes = self.repeated_bytes.max(value.text_bytes());
        self.check()
    }

    pub fn add_list(&mut self, elements: &[Value]) -> Result<(), ProgramError> {
        self.constants_bytes += elements.iter().map(Value::text_bytes).sum::<usize>();
        self.add_elements(elements.len())
    }

    pub fn add_elements(&mut self, count: usize) -> Result<(), ProgramError> {
        self.list_elements += count;
        self.check()
    }

    pub fn add_call(&mut self, call: &Call) -> Result<(), ProgramError> {
        let texts = match call {
            Call::Time { zone, .. } => return self.add_elements(zone.changes.len()),
            Call::Text {
                function: TextFunction::Position(text) | TextFunction::Part { delimiter: text, .. },
                ..
            } => std::slice::from_ref(text),
            Call::JsonText(path) => path,
            Call::Text { .. } | Call::Parse(_) => &[],
        };
        for text in texts {
            self.steps += 1;
            self.constants_bytes += text.len();
            self.repeated_bytes = self.repeated_bytes.max(text.len());
        }
        self.check()
    }

    /// A pattern costs memory for each wildcard. With `_` it may be tried at every position of a text.
    pub fn add_pattern(&mut self, pattern: &[u8]) -> Result<(), ProgramError> {
        const PASSES_PER_RETRIED_BYTE: usize = 4;
        self.constants_bytes += pattern.len();
        self.steps += memchr::memchr_iter(b'%', pattern).count();
        if pattern.contains(&b'_') {
            self.extra_passes += PASSES_PER_RETRIED_BYTE * pattern.len();
        }
        self.check()
    }

    fn check(&self) -> Result<(), ProgramError> {
        within(self.steps, STEPS_MAX, "steps")?;
        within(self.list_elements, LIST_ELEMENTS_MAX, "list elements")?;
        within(self.constants_bytes, CONSTANTS_BYTES_MAX, "constants")?;
        let pass_bytes = PAGE_BYTES + ITEMS_MAX * self.repeated_bytes;
        within(
            (self.steps + self.extra_passes) * pass_bytes,
            PAGE_TEXT_BYTES_MAX,
            "text operations",
        )
    }
}

pub(super) fn within(amount: usize, limit: usize, of: &'static str) -> Result<(), ProgramError> {
    if amount <= limit {
        Ok(())
    } else {
        Err(ProgramError::Limit(of))
    }
}

pub(super) fn require(is_supported: bool, part: &'static str) -> Result<(), ProgramError> {
    if is_supported {
        Ok(())
    } else {
        Err(ProgramError::Unsupported(part))
    }
}
