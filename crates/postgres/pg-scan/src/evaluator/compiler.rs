//! Checks the types of expressions and turns them into a formula. Equal steps for the same rows are emitted once.

use units::PAGE_BYTES;

use super::arithmetic::{Binary, Unary, integer_range};
use super::branch::Branch;
use super::budget::{Budget, ProgramError, require, within};
use super::calls;
use super::compare::{Bounds, Set};
use super::formula::{Formula, Operand, Operation, Register, Scope, Step};
use super::like::Pattern;
use super::load::Load;
use super::text::span;
use super::vector::{Kind, Scalar, from_float};
use crate::config::DEPTH_MAX;
use crate::program::{Column, ColumnIndex, Comparison, Expression, Operator};
use crate::value::{Type, Value};

type Compiled<T = Operand> = Result<T, ProgramError>;

pub(super) struct Compiler<'a> {
    columns: &'a [Column],
    budget: &'a mut Budget,
    steps: Vec<Step>,
    constants: Vec<u8>,
    /// The rows that reach the expression being compiled.
    scope: Scope,
    depth: usize,
}

impl<'a> Compiler<'a> {
    pub fn new(columns: &'a [Column], budget: &'a mut Budget) -> Compiler<'a> {
        Compiler {
            columns,
            budget,
            steps: Vec::new(),
            constants: Vec::new(),
            scope: Scope::Batch,
            depth: 0,
        }
    }

    pub fn finish(self) -> Formula {
        Formula::new(self.steps, self.constants)
    }

    /// Compiles a condition. If the next one bounds the same expression, as with `BETWEEN`, that is consumed too.
    pub fn condition(&mut self, first: &Expression, following: &mut &[Expression]) -> Compiled {
        let Some((operand, data_type, mut bounds)) = as_bounds(first) else {
            return self.typed(first, Type::Bool);
        };
        let input = self.typed(operand, data_type)?;
        if let Some((next_operand, next_type, next_bounds)) = following.first().and_then(as_bounds)
            && (next_operand, next_type) == (operand, data_type)
        {
            bounds.intersect(&next_bounds);
            *following = &following[1..];
        }
        self.emit(Operation::Within(bounds, input.register), Type::Bool)
    }

    pub fn expression(&mut self, expression: &Expression) -> Compiled {
        self.depth += 1;
        within(self.depth, DEPTH_MAX, "nesting")?;
        let result = match expression {
            Expression::Column(index, data_type) => self.load(*index, *data_type),
            Expression::ColumnIsNull(column) => {
                let is_missing_null = self.column(*column)?.missing == Some(Value::Null);
                self.emit(
                    Operation::ColumnIsNull {
                        column: *column,
                        is_missing_null,
                    },
                    Type::Bool,
                )
            }
            Expression::Constant(value, data_type) => {
                let scalar = self
                    .scalar(value, *data_type)?
                    .ok_or(ProgramError::Unsupported("constant"))?;
                self.emit(Operation::Constant(scalar), *data_type)
            }
            Expression::Cast(operand, target) => self.cast(operand, *target),
            Expression::Arithmetic(operator, left, right) => {
                let (left, right) = (self.expression(left)?, self.expression(right)?);
                self.arithmetic(*operator, left, right)
            }
            Expression::Negate(operand) => self.negate(operand),
            Expression::Compare(comparison, left, right) => self.compare(*comparison, left, right),
            Expression::In(operand, elements) => {
                let input = self.expression(operand)?;
                self.list(input, elements)
            }
            Expression::Like(operand, pattern, encoding) => {
                let input = self.typed(operand, Type::Text)?;
                self.budget.add_pattern(pattern)?;
                let pattern = Pattern::new(pattern, *encoding).ok_or(ProgramError::Unsupported("pattern"))?;
                self.emit(Operation::Like(pattern, input.register), Type::Bool)
            }
            Expression::TrimPadding(operand) => {
                let input = self.typed(operand, Type::Text)?;
                self.emit(Operation::TrimPadding(input.register), Type::Text)
            }
            Expression::IsNull(operand) => {
                let input = self.expression(operand)?;
                self.emit(Operation::IsNull(input.register), Type::Bool)
            }
            Expression::Not(operand) => {
                let input = self.typed(operand, Type::Bool)?;
                self.emit(Operation::Unary(Unary::Not, input.register), Type::Bool)
            }
            Expression::And(operands) => self.connect(Branch::NotFalse, operands),
            Expression::Or(operands) => self.connect(Branch::NotTrue, operands),
            Expression::Case(arms, otherwise) => self.case(arms, otherwise),
            Expression::Call(call, operand) => {
                let (from, to) = calls::signature(call).ok_or(ProgramError::Unsupported("function"))?;
                let input = self.typed(operand, from)?;
                self.budget.add_call(call)?;
                self.emit(Operation::Call(call.clone(), input.register), to)
            }
            Expression::Lookup(operand, pairs, data_type) => self.lookup(operand, pairs, *data_type),
        };
        self.depth -= 1;
        result
    }

    fn typed(&mut self, expression: &Expression, data_type: Type) -> Compiled {
        let operand = self.expression(expression)?;
        require(operand.data_type == data_type, "operand type")?;
        Ok(operand)
    }

    fn column(&self, index: ColumnIndex) -> Compiled<&'a Column> {
        self.columns
            .get(usize::from(index.0))
            .ok_or(ProgramError::Unsupported("column"))
    }

    fn load(&mut self, column: ColumnIndex, data_type: Type) -> Compiled {
        let stored = self.column(column)?;
        require(stored.fixed_bytes == data_type.fixed_bytes(), "column type")?;
        let missing = match &stored.missing {
            Some(value) => self.scalar(value, data_type)?,
            None => None,
        };
        self.emit(
            Operation::Load(Load {
                column,
                data_type,
                missing,
            }),
            data_type,
        )
    }

    /// `None` if a vector of this type cannot hold the value.
    fn scalar(&mut self, value: &Value, data_type: Type) -> Compiled<Option<Scalar>> {
        self.budget.add_constant(value)?;
        Ok(match (value, Kind::of(data_type)) {
            (Value::Null, _) => Some(Scalar::NULL),
            (Value::Integer(value), Kind::Integer) if integer_range(data_type).contains(value) => {
                Some(Scalar::new(*value))
            }
            (Value::Float(value), Kind::Float) => Some(Scalar::new(from_float(*value))),
            (Value::Numeric(decimal), Kind::Numeric) => Scalar::from_decimal(*decimal),
            (Value::Bytes(bytes), Kind::Bytes) => {
                let offset = PAGE_BYTES + self.constants.len();
                self.constants.extend_from_slice(bytes);
                Some(Scalar::new(span(offset, bytes.len())))
            }
            _ => None,
        })
    }

    fn cast(&mut self, operand: &Expression, target: Type) -> Compiled {
        use Type::{Bool, Date, Float4, Float8, Int2, Int4, Int8, Numeric, Timestamp};
        let input = self.expression(operand)?;
        let function = match (input.data_type, target) {
            (source, _) if source == target => return Ok(input),
            (Bool | Int2, Int4) | (Int2 | Int4, Int8) | (Int2 | Int4 | Int8, Numeric) | (Float4, Float8) => {
                return Ok(Operand {
                    data_type: target,
                    ..input
                });
            }
            (Int4 | Int8, Int2 | Int4) => Unary::NarrowInteger(target),
            (Numeric, Int2 | Int4 | Int8) => Unary::RoundNumeric(target),
            (Int2 | Int4 | Int8, Float4) => Unary::IntegerToFloat4,
            (Int2 | Int4 | Int8, Float8) => Unary::IntegerToFloat8,
            (Date, Timestamp) => Unary::DateToTimestamp,
            (Timestamp, Date) => Unary::TimestampToDate,
            _ => return Err(ProgramError::Unsupported("conversion")),
        };
        self.emit(Operation::Unary(function, input.register), target)
    }

    fn lookup(&mut self, operand: &Expression, pairs: &[(i64, Value)], data_type: Type) -> Compiled {
        let input = self.typed(operand, Type::Int4)?;
        self.budget.add_elements(pairs.len())?;
        let mut scalars = Vec::new();
        for (known, value) in pairs {
            let scalar = self.scalar(value, data_type)?;
            scalars.push((*known, scalar.ok_or(ProgramError::Unsupported("constant"))?));
        }
        scalars.sort_by_key(|(known, _)| *known);
        self.emit(Operation::Lookup(scalars, input.register), data_type)
    }

    fn arithmetic(&mut self, operator: Operator, left: Operand, right: Operand) -> Compiled {
        let resolved = Binary::resolve(operator, left.data_type, right.data_type);
        let (function, data_type) = resolved.ok_or(ProgramError::Unsupported("operator"))?;
        self.emit(Operation::Binary(function, left.register, right.register), data_type)
    }

    fn negate(&mut self, operand: &Expression) -> Compiled {
        let input = self.expression(operand)?;
        match input.data_type {
            Type::Float4 | Type::Float8 => {
                self.emit(Operation::Unary(Unary::NegateFloat, input.register), input.data_type)
            }
            Type::Int2 | Type::Int4 | Type::Int8 | Type::Numeric => {
                let zero = self.emit(Operation::Constant(Scalar::new(0)), input.data_type)?;
                self.arithmetic(Operator::Subtract, zero, input)
            }
            _ => Err(ProgramError::Unsupported("operator")),
        }
    }

    fn compare(&mut self, comparison: Comparison, left: &Expression, right: &Expression) -> Compiled {
        if comparison == Comparison::NotEqual {
            let equal = self.compare(Comparison::Equal, left, right)?;
            return self.emit(Operation::Unary(Unary::Not, equal.register), Type::Bool);
        }
        let (comparison, left, right) = constant_last(comparison, left, right);
        let left = self.expression(left)?;
        if let Expression::Constant(value, data_type) = right
            && *data_type == left.data_type
        {
            if let Some(bounds) = Bounds::new(comparison, value, left.kind()) {
                return self.emit(Operation::Within(bounds, left.register), Type::Bool);
            }
            if comparison == Comparison::Equal {
                return self.list(left, std::slice::from_ref(value));
            }
        }
        let right = self.typed(right, left.data_type)?;
        self.emit(
            Operation::Compare(comparison, left.kind(), [left.register, right.register]),
            Type::Bool,
        )
    }

    /// Follows `ExecEvalScalarArrayOp`: an empty list gives false even for NULL, and a NULL element means `OR NULL`.
    fn list(&mut self, input: Operand, elements: &[Value]) -> Compiled {
        if elements.is_empty() {
            return self.emit(Operation::Constant(Scalar::new(0)), Type::Bool);
        }
        self.budget.add_list(elements)?;
        let set = Set::new(elements, input.kind()).ok_or(ProgramError::Unsupported("list element"))?;
        let found = self.emit(Operation::In(set, input.register), Type::Bool)?;
        if !elements.contains(&Value::Null) {
            return Ok(found);
        }
        let null = self.push(Operation::Constant(Scalar::NULL))?;
        self.emit(Operation::Connect(Branch::NotTrue, found.register, null), Type::Bool)
    }

    /// Compiles `a AND (b AND c)`, or the same with `OR`, so that each operand has fewer rows than the one before.
    fn connect(&mut self, branch: Branch, operands: &[Expression]) -> Compiled {
        let Some((last, earlier)) = operands.split_last() else {
            return self.emit(
                Operation::Constant(Scalar::new(i64::from(branch == Branch::NotFalse))),
                Type::Bool,
            );
        };
        let mut open = Vec::new();
        for operand in earlier {
            let left = self.typed(operand, Type::Bool)?.register;
            open.push((self.scope, left));
            self.enter(branch, left)?;
        }
        let mut result = self.typed(last, Type::Bool)?;
        for (scope, left) in open.into_iter().rev() {
            self.scope = scope;
            result = self.emit(Operation::Connect(branch, left, result.register), Type::Bool)?;
        }
        Ok(result)
    }

    fn case(&mut self, arms: &[(Expression, Expression)], otherwise: &Expression) -> Compiled {
        let mut open = Vec::new();
        for (condition, then) in arms {
            let scope = self.scope;
            let condition = self.typed(condition, Type::Bool)?.register;
            self.enter(Branch::True, condition)?;
            open.push((scope, condition, self.expression(then)?));
            self.scope = scope;
            self.enter(Branch::NotTrue, condition)?;
        }
        let mut result = self.expression(otherwise)?;
        for (scope, condition, then) in open.into_iter().rev() {
            require(then.data_type == result.data_type, "operand type")?;
            self.scope = scope;
            result = self.emit(
                Operation::Choose([condition, then.register, result.register]),
                then.data_type,
            )?;
        }
        Ok(result)
    }

    fn enter(&mut self, branch: Branch, condition: Register) -> Compiled<()> {
        self.scope = Scope::Branch(self.push(Operation::Narrow(branch, condition))?);
        Ok(())
    }

    fn emit(&mut self, operation: Operation, data_type: Type) -> Compiled {
        Ok(Operand {
            register: self.push(operation)?,
            data_type,
        })
    }

    fn push(&mut self, operation: Operation) -> Compiled<Register> {
        self.budget.add_step()?;
        let scope = if matches!(operation, Operation::Constant(_)) {
            Scope::Batch
        } else {
            self.scope
        };
        let step = Step { scope, operation };
        if let Some(index) = self.steps.iter().position(|earlier| *earlier == step) {
            return Ok(Register(index));
        }
        self.steps.push(step);
        Ok(Register(self.steps.len() - 1))
    }
}

/// The operand, its type and its bounds, if the condition compares it with a constant.
fn as_bounds(condition: &Expression) -> Option<(&Expression, Type, Bounds)> {
    let Expression::Compare(comparison, left, right) = condition else {
        return None;
    };
    let (comparison, operand, Expression::Constant(value, data_type)) = constant_last(*comparison, left, right) else {
        return None;
    };
    Some((
        operand,
        *data_type,
        Bounds::new(comparison, value, Kind::of(*data_type))?,
    ))
}

fn constant_last<'a>(
    comparison: Comparison,
    left: &'a Expression,
    right: &'a Expression,
) -> (Comparison, &'a Expression, &'a Expression) {
    if !matches!(left, Expression::Constant(..)) {
        return (comparison, left, right);
    }
    let mirrored = match comparison {
        Comparison::Less => Comparison::Greater,
        Comparison::LessOrEqual => Comparison::GreaterOrEqual,
        Comparison::Greater => Comparison::Less,
        Comparison::GreaterOrEqual => Comparison::LessOrEqual,
        Comparison::Equal | Comparison::NotEqual => comparison,
    };
    (mirrored, right, left)
}
