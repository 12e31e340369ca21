//! Translation of PostgreSQL's expressions into the evaluator's.
//!
//! An expression is translated when it is planned, to see whether that is possible, and again at each start of a scan, with the
//! values of its parameters.
//!
//! Invariants:
//! - Only listed kinds of node, built-in functions and types are translated.
//! - Translation raises no error of the expression, and runs no subquery.
//! - The translation performs every fallible step that PostgreSQL performs for a row.

mod constants;
mod enums;
mod functions;
mod locale;
mod obstacle;
mod properties;
mod texts;
mod times;
mod tree;
mod values;
mod zones;

use std::cell::Cell;

use pg_scan::config::{DEPTH_MAX, STEPS_MAX};
use pg_scan::program::{ColumnIndex, Comparison, Expression};
use pg_scan::value::{Type, Value};

use constants::Constant;
use functions::Operation;
pub use functions::comparison;
pub use locale::{is_deterministic, orders_by_bytes};
pub use obstacle::Obstacle;
pub use properties::{cannot_fail, require_identity};
use tree::{Call, Kind, Tree};

use crate::binding::pg_sys::{self, BoolExprType, BoolTestType, Datum, EState, Index, Node, NullTestType, Oid};

pub use values::{columns, contents, type_of};

/// One of PostgreSQL's nodes becomes at most this many levels of the evaluator's.
const EXPANSION_MAX: usize = 3;

/// When an expression is translated.
#[derive(Clone, Copy)]
pub enum Stage {
    /// A scan of this range table entry is being planned. Values that are not known yet appear as NULL.
    Planning(Index),
    /// The scan is starting in this execution.
    Execution(*mut EState),
}

/// Whether the evaluator can compute an expression from the rows of this range table entry.
///
/// # Safety
/// `node` must be an expression of the query that is being planned.
pub unsafe fn is_supported(node: *mut Node, relid: Index) -> bool {
    // SAFETY: see above.
    unsafe { Stage::Planning(relid).value(node) }.is_ok()
}

/// Translates a supported expression with the current values of its parameters.
///
/// The result is `None` if a value cannot be computed or represented, or comes from a subquery that has not run yet.
///
/// # Safety
/// `node` must be an expression of a running scan of this execution.
pub unsafe fn expression(node: *mut Node, execution: *mut EState) -> Option<Expression> {
    // SAFETY: see above.
    unsafe { Stage::Execution(execution).value(node) }.ok()
}

impl Stage {
    /// # Safety
    /// `node` must be an expression of the scan that is at this stage.
    pub unsafe fn value(self, node: *mut Node) -> Result<Expression, Obstacle> {
        // SAFETY: see above.
        Translator::run(self, |translator| translator.value(unsafe { Tree::new(node) }))
    }

    /// Whether an expression is NULL. This is possible for a column of any type.
    ///
    /// # Safety
    /// As for [`Stage::value`].
    pub unsafe fn null_test(self, node: *mut Node) -> Result<Expression, Obstacle> {
        // SAFETY: see above.
        Translator::run(self, |translator| translator.null_test(unsafe { Tree::new(node) }))
    }
}

struct Translator<'a> {
    stage: Stage,
    /// An operand that is needed twice is translated twice, so this also bounds nested duplication.
    nodes_count: usize,
    depth: usize,
    case_operands: Vec<Tree<'a>>,
    /// The first reason for a failure, which is the most specific.
    obstacle: Cell<Option<Obstacle>>,
}

impl<'a> Translator<'a> {
    fn run(stage: Stage, translate: impl FnOnce(&mut Self) -> Option<Expression>) -> Result<Expression, Obstacle> {
        let mut translator = Translator {
            stage,
            nodes_count: 0,
            depth: 0,
            case_operands: Vec::new(),
            obstacle: Cell::new(None),
        };
        translate(&mut translator).ok_or_else(|| translator.obstacle.get().unwrap_or(Obstacle::SIZE))
    }

    fn refuse<T>(&self, obstacle: Obstacle) -> Option<T> {
        self.obstacle.update(|first| first.or(Some(obstacle)));
        None
    }

    fn value(&mut self, tree: Tree<'a>) -> Option<Expression> {
        self.nodes_count += 1;
        self.depth += 1;
        if STEPS_MAX < self.nodes_count * EXPANSION_MAX || DEPTH_MAX < self.depth * EXPANSION_MAX {
            return self.refuse(Obstacle::SIZE);
        }
        let translated = result_type(tree).and_then(|result| match Constant::of(tree) {
            Some(_) => Some(Expression::Constant(self.scalar(tree)?, result)),
            None => self.varying(tree, result),
        });
        self.depth -= 1;
        translated.or_else(|| self.refuse(obstacle_of(tree)))
    }

    fn varying(&mut self, tree: Tree<'a>, result: Type) -> Option<Expression> {
        Some(match tree.kind() {
            Kind::Var(var) => Expression::Column(self.column(var)?, result),
            Kind::Relabel(operand) if result_type(operand)? == result => self.value(operand)?,
            Kind::Call(call) => self.call(&call, result)?,
            Kind::ViaText(operand) => self.via_text(operand, tree)?,
            Kind::Any(call) => self.membership(&call, Comparison::Equal)?,
            Kind::All(call) => not(self.membership(&call, Comparison::NotEqual)?),
            Kind::NullIf(call) => when(
                self.call(&call, Type::Bool)?,
                null(result),
                self.value(call.arguments[0])?,
            ),
            Kind::Logic(BoolExprType::AND_EXPR, operands) => Expression::And(self.values(&operands)?),
            Kind::Logic(BoolExprType::OR_EXPR, operands) => Expression::Or(self.values(&operands)?),
            Kind::Logic(BoolExprType::NOT_EXPR, operands) => not(self.value(operands[0])?),
            Kind::NullTest(NullTestType::IS_NULL, operand) => self.null_test(operand)?,
            Kind::NullTest(NullTestType::IS_NOT_NULL, operand) => not(self.null_test(operand)?),
            Kind::BooleanTest(test, operand) => boolean_test(test, self.value(operand)?)?,
            Kind::Coalesce(operands) => {
                let (last, others) = operands.split_last()?;
                let arms = others
                    .iter()
                    .map(|&operand| Some((not(self.null_test(operand)?), self.value(operand)?)));
                Expression::Case(arms.collect::<Option<_>>()?, self.value(*last)?.into())
            }
            Kind::Case {
                operand,
                arms,
                otherwise,
            } => {
                let enclosing_count = self.case_operands.len();
                self.case_operands.extend(operand);
                let arms = arms
                    .iter()
                    .map(|&(condition, result)| Some((self.value(condition)?, self.value(result)?)));
                let arms = arms.collect::<Option<_>>()?;
                self.case_operands.truncate(enclosing_count);
                Expression::Case(arms, self.value(otherwise)?.into())
            }
            Kind::CaseOperand => {
                let operand = self.case_operands.pop()?;
                let translated = self.value(operand)?;
                self.case_operands.push(operand);
                translated
            }
            _ => return None,
        })
    }

    fn values(&mut self, trees: &[Tree<'a>]) -> Option<Vec<Expression>> {
        trees.iter().map(|&tree| self.value(tree)).collect()
    }

    fn column(&self, var: &pg_sys::Var) -> Option<ColumnIndex> {
        let is_own =
            !matches!(self.stage, Stage::Planning(relid) if var.varno as Index != relid || var.varlevelsup != 0);
        let index = u16::try_from(var.varattno - 1).ok().filter(|_| is_own);
        (index.map(ColumnIndex))
            .or_else(|| self.refuse(Obstacle::Other("system columns and whole rows are not supported")))
    }

    fn null_test(&mut self, tree: Tree<'a>) -> Option<Expression> {
        Some(match tree.without_labels().kind() {
            Kind::Var(var) => Expression::ColumnIsNull(self.column(var)?),
            _ => Expression::IsNull(self.value(tree)?.into()),
        })
    }

    fn call(&mut self, call: &Call<'a>, result: Type) -> Option<Expression> {
        let operation = functions::operation(call.function)?;
        Some(match (operation, call.arguments.as_slice()) {
            (Operation::Compare(comparison), &[left, right]) => {
                let (left, right) = self.compared(comparison, left, right, call.collation)?;
                Expression::Compare(comparison, left.into(), right.into())
            }
            (Operation::CompareEnums(comparison), &[left, right]) => {
                let members = enums::members(left.base_type()).into_iter();
                let ranks = Vec::from_iter(members.zip(0..).map(|((value, _), rank)| (value, Value::Integer(rank))));
                let mut rank =
                    |tree| Some(Expression::Lookup(self.value(tree)?.into(), ranks.clone(), Type::Int4).into());
                Expression::Compare(comparison, rank(left)?, rank(right)?)
            }
            (Operation::Time(function), arguments) => self.time(function, arguments, result)?,
            (Operation::Text(function), _) => self.text(function, call)?,
            (Operation::JsonText, &[document, key]) => self.json_text(document, key)?,
            (Operation::Arithmetic(operator), &[left, right]) => Expression::Arithmetic(
                operator,
                self.cast(left, result)?.into(),
                self.cast(right, result)?.into(),
            ),
            (Operation::DateArithmetic(operator), &[left, right]) => {
                Expression::Arithmetic(operator, self.value(left)?.into(), self.value(right)?.into())
            }
            (Operation::Negate, &[operand]) => Expression::Negate(self.value(operand)?.into()),
            (Operation::Cast, &[operand]) => self.cast(operand, result)?,
            (Operation::TrimPadding, &[operand]) => Expression::TrimPadding(self.value(operand)?.into()),
            (Operation::Like { is_negated }, &[text, pattern]) => {
                let like = self.like(text, pattern, call.collation)?;
                if is_negated { not(like) } else { like }
            }
            _ => return None,
        })
    }

    fn cast(&mut self, tree: Tree<'a>, to: Type) -> Option<Expression> {
        let from = result_type(tree)?;
        Some(match (self.value(tree)?, from, to) {
            (same, ..) if from == to => same,
            (Expression::Constant(value, _), Type::Int2, Type::Int4)
            | (Expression::Constant(value, _), Type::Int2 | Type::Int4, Type::Int8) => Expression::Constant(value, to),
            (other, ..) => Expression::Cast(other.into(), to),
        })
    }

    /// The operands of a comparison, with one type.
    fn compared(
        &mut self,
        comparison: Comparison,
        left: Tree<'a>,
        right: Tree<'a>,
        collation: Oid,
    ) -> Option<(Expression, Expression)> {
        let common = common_type(result_type(left)?, result_type(right)?);
        if common == Type::Text {
            self.require_bytewise(comparison, collation)?;
        }
        Some(if has_time_zone(left) == has_time_zone(right) {
            (self.comparable(left, common)?, self.comparable(right, common)?)
        } else if Constant::of(left).is_some() {
            (self.across_time_zone(left)?, self.cast(right, common)?)
        } else {
            (self.cast(left, common)?, self.across_time_zone(right)?)
        })
    }

    fn comparable(&mut self, tree: Tree<'a>, common: Type) -> Option<Expression> {
        Some(match self.cast(tree, common)? {
            unpadded if tree.base_type() != pg_sys::BPCHAROID => unpadded,
            Expression::Constant(value, _) => Expression::Constant(without_padding(value), common),
            padded => Expression::TrimPadding(padded.into()),
        })
    }

    /// Converts a constant between local time and UTC, so that the column with which it is compared needs no time zone.
    fn across_time_zone(&self, tree: Tree<'a>) -> Option<Expression> {
        let Value::Integer(time) = self.scalar(tree)? else {
            return Some(null(Type::Timestamp));
        };
        let time = zones::ordinary_timestamp(time, tree.base_type())?;
        let offset = zones::steady_utc_offset(time)?;
        let converted = if has_time_zone(tree) {
            time + offset
        } else {
            time - offset
        };
        Some(Expression::Constant(Value::Integer(converted), Type::Timestamp))
    }

    /// Whether the first argument is in the array that is the second, provided that the operator is `expected`.
    fn membership(&mut self, call: &Call<'a>, expected: Comparison) -> Option<Expression> {
        require(functions::operation(call.function) == Some(Operation::Compare(expected)))?;
        let (operand, array) = (call.arguments[0], call.arguments[1]);
        // SAFETY: a transaction is open, and the second argument of `ANY` and `ALL` is an array.
        let element_oid = unsafe { pg_sys::getBaseType(pg_sys::get_element_type(array.base_type())) };
        let element = values::of_base_type(element_oid)?;
        let common = common_type(result_type(operand)?, element);
        // Integers and floats keep their `Value` in a wider type, but dates and timestamps do not.
        require(common != Type::Timestamp || element_oid == operand.base_type())?;
        if common == Type::Text {
            self.require_bytewise(expected, call.collation)?;
        }
        // SAFETY: the datum is that of the array.
        let mut list = self.constant(array, |datum| unsafe { values::elements(datum, element) })?;
        if operand.base_type() == pg_sys::BPCHAROID {
            list = list.into_iter().map(without_padding).collect();
        }
        Some(Expression::In(self.comparable(operand, common)?.into(), list))
    }

    fn like(&mut self, text: Tree<'a>, pattern: Tree<'a>, collation: Oid) -> Option<Expression> {
        self.require_bytewise(Comparison::Equal, collation)?;
        let encoding = self.encoding()?;
        let text = self.value(text)?.into();
        let Value::Bytes(pattern) = self.scalar(pattern)? else {
            return Some(Expression::In(text, vec![Value::Null]));
        };
        // A pattern that ends with its escape character is an error for some texts.
        let final_backslashes_count = pattern.iter().rev().take_while(|&&byte| byte == b'\\').count();
        require(final_backslashes_count % 2 == 0)?;
        Some(Expression::Like(text, pattern, encoding))
    }

    fn require_bytewise(&self, comparison: Comparison, collation: Oid) -> Option<()> {
        // SAFETY: expressions are translated in a transaction.
        let is_bytewise = unsafe {
            match comparison {
                Comparison::Equal | Comparison::NotEqual => is_deterministic(collation),
                _ => orders_by_bytes(collation),
            }
        };
        require(is_bytewise).or_else(|| self.refuse(Obstacle::Collation(collation)))
    }

    /// An argument that has to be constant and not NULL. `placeholder` stands for one that the planner does not know yet.
    fn argument<T>(&self, tree: Tree<'a>, placeholder: T, read: impl FnOnce(Datum) -> Option<T>) -> Option<T> {
        let is_unknown = matches!(self.stage, Stage::Planning(_)) && !matches!(tree.kind(), Kind::Const(_));
        self.constant(tree, |datum| datum.map_or(is_unknown.then_some(placeholder), read))
    }

    fn scalar(&self, tree: Tree<'a>) -> Option<Value> {
        let of = result_type(tree)?;
        // SAFETY: the datum has the type of its expression.
        self.constant(tree, |datum| unsafe { values::value(datum, of) })
    }

    fn constant<T>(&self, tree: Tree<'a>, copy: impl FnOnce(Option<Datum>) -> Option<T>) -> Option<T> {
        let constant = Constant::of(tree)?;
        let datum = match (self.stage, tree.kind()) {
            // SAFETY: the caller of `Stage::value` vouches for the execution.
            (Stage::Execution(execution), _) => return unsafe { constant.evaluate(execution, copy) },
            (Stage::Planning(_), Kind::Const(literal)) if !literal.constisnull => Some(literal.constvalue),
            (Stage::Planning(_), _) => None,
        };
        copy(datum)
    }
}

/// Why a node was not translated, if its operands are not the reason.
fn obstacle_of(tree: Tree) -> Obstacle {
    match tree.kind() {
        Kind::Call(call) | Kind::Any(call) | Kind::All(call) | Kind::NullIf(call) => {
            match functions::operation(call.function) {
                Some(Operation::JsonMember) => Obstacle::Type(tree.base_type()),
                Some(_) => Obstacle::Arguments(call.function.into()),
                None => Obstacle::Function(call.function.into()),
            }
        }
        _ if result_type(tree).is_none() => Obstacle::Type(tree.base_type()),
        Kind::Const(_) => Obstacle::Other("a constant is too large, or is NaN or infinite"),
        Kind::ViaText(_) => Obstacle::Other("a conversion through text is not supported"),
        _ => Obstacle::Other("a subquery or another kind of expression is not supported"),
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

/// `CASE WHEN condition THEN result ELSE otherwise END`.
pub fn when(condition: Expression, result: Expression, otherwise: Expression) -> Expression {
    Expression::Case(vec![(condition, result)], otherwise.into())
}

pub fn null(of: Type) -> Expression {
    Expression::Constant(Value::Null, of)
}

pub fn boolean(value: bool) -> Expression {
    Expression::Constant(Value::Integer(value.into()), Type::Bool)
}

fn not(operand: Expression) -> Expression {
    Expression::Not(operand.into())
}

fn boolean_test(test: BoolTestType::Type, operand: Expression) -> Option<Expression> {
    Some(match test {
        BoolTestType::IS_TRUE => when(operand, boolean(true), boolean(false)),
        BoolTestType::IS_NOT_TRUE => when(operand, boolean(false), boolean(true)),
        BoolTestType::IS_FALSE => when(not(operand), boolean(true), boolean(false)),
        BoolTestType::IS_NOT_FALSE => when(not(operand), boolean(false), boolean(true)),
        BoolTestType::IS_UNKNOWN => Expression::IsNull(operand.into()),
        BoolTestType::IS_NOT_UNKNOWN => not(Expression::IsNull(operand.into())),
        _ => return None,
    })
}

fn result_type(tree: Tree) -> Option<Type> {
    values::of_base_type(tree.base_type())
}

/// The wider of two types that have a built-in comparison.
fn common_type(left: Type, right: Type) -> Type {
    match (left, right) {
        (Type::Int2 | Type::Float4 | Type::Date, _) | (Type::Int4, Type::Int8) => right,
        _ => left,
    }
}

fn has_time_zone(tree: Tree) -> bool {
    tree.base_type() == pg_sys::TIMESTAMPTZOID
}

fn without_padding(mut value: Value) -> Value {
    if let Value::Bytes(text) = &mut value {
        text.truncate(text.iter().rposition(|&byte| byte != b' ').map_or(0, |last| last + 1));
    }
    value
}
