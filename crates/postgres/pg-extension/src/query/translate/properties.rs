//! What the form of an expression says about all its values.

use pg_scan::program::{Comparison, Operator};
use pg_scan::value::Type;

use super::functions::{self, Operation, Time};
use super::tree::{Kind, Tree};
use super::{Obstacle, locale, values};
use crate::binding::pg_sys::{self, Node, Oid, ParamKind};

/// A `numeric` has up to 131,072 digits before its point, and one with a declared precision up to 2,000.
const NUMERIC_BITS: u32 = 435_000;
const DECLARED_NUMERIC_BITS: u32 = 6_700;
/// The evaluator accepts no larger constant.
const CONSTANT_BITS: u32 = 127;

/// Succeeds if the values of a supported expression are identical whenever this operator finds them equal.
///
/// # Safety
/// `node` must be an expression of the query that is being planned.
pub unsafe fn require_identity(node: *mut Node, operator: Oid) -> Result<(), Obstacle> {
    // SAFETY: see above.
    let (tree, collation, function) = unsafe {
        (
            Tree::new(node),
            pg_sys::exprCollation(node),
            pg_sys::get_opcode(operator),
        )
    };
    let is_extract = || matches!(tree.kind(), Kind::Call(call) if functions::operation(call.function) == Some(Operation::Time(Time::Extract)));
    let is_identity = match (tree.base_type(), functions::operation(function.to_u32())) {
        (_, operation) if operation != Some(Operation::Compare(Comparison::Equal)) => {
            return Err(Obstacle::Function(function));
        }
        // SAFETY: the planner runs in a transaction.
        _ if collation != Oid::INVALID && !unsafe { locale::is_deterministic(collation) } => {
            return Err(Obstacle::Collation(collation));
        }
        _ if matches!(tree.kind(), Kind::Const(_)) => true,
        (pg_sys::BPCHAROID, _) => has_modifier(tree),
        (pg_sys::NUMERICOID, _) => has_modifier(tree) || is_extract(),
        (pg_sys::FLOAT4OID | pg_sys::FLOAT8OID, _) => is_extract(),
        _ => function.to_u32() != pg_sys::F_BPCHAREQ,
    };
    is_identity.then_some(()).ok_or(Obstacle::Equality(tree.base_type()))
}

/// Whether PostgreSQL raises no error and runs no subquery for any row when it evaluates a supported expression.
///
/// # Safety
/// `node` must be an expression of the query that is being planned.
pub unsafe fn cannot_fail(node: *mut Node) -> bool {
    // SAFETY: see above.
    magnitude_bits(unsafe { Tree::new(node) }).is_some()
}

/// No value exceeds two to the power of the result. It is `None` if the expression might fail.
fn magnitude_bits(tree: Tree) -> Option<u32> {
    let of = values::of_base_type(tree.base_type());
    let limit = match of {
        Some(Type::Int2) => 15,
        Some(Type::Int4) => 31,
        Some(Type::Int8) => 63,
        Some(Type::Numeric) => NUMERIC_BITS,
        _ => 0,
    };
    let largest = |trees: &[Tree]| {
        trees
            .iter()
            .try_fold(0, |bits, &tree| Some(magnitude_bits(tree)?.max(bits)))
    };
    match tree.kind() {
        Kind::Var(_) if of == Some(Type::Numeric) && has_modifier(tree) => Some(DECLARED_NUMERIC_BITS),
        Kind::Var(_) => Some(limit),
        Kind::Const(_) => Some(limit.min(CONSTANT_BITS)),
        Kind::Param(parameter) => (parameter.paramkind == ParamKind::PARAM_EXTERN).then_some(limit),
        Kind::Relabel(operand) | Kind::NullTest(_, operand) | Kind::BooleanTest(_, operand) => magnitude_bits(operand),
        Kind::Logic(_, operands) | Kind::Coalesce(operands) => largest(&operands),
        Kind::CaseOperand => Some(limit),
        Kind::Case {
            operand,
            arms,
            otherwise,
        } => {
            let arms = arms.into_iter().flat_map(|(condition, result)| [condition, result]);
            largest(&Vec::from_iter(operand.into_iter().chain(arms).chain([otherwise])))
        }
        Kind::Call(call) | Kind::Any(call) | Kind::All(call) => match functions::operation(call.function)? {
            Operation::Compare(_) | Operation::CompareEnums(_) | Operation::TrimPadding => {
                largest(&call.arguments).and(Some(0))
            }
            Operation::JsonMember | Operation::JsonText => largest(&call.arguments),
            Operation::Arithmetic(Operator::Add | Operator::Subtract) => {
                Some(largest(&call.arguments)? + 1).filter(|bits| *bits < limit)
            }
            Operation::Arithmetic(Operator::Multiply) => {
                Some(magnitude_bits(call.arguments[0])? + magnitude_bits(call.arguments[1])?)
                    .filter(|bits| *bits < limit)
            }
            // A `numeric` may be NaN, whatever its precision.
            Operation::Cast if call.arguments[0].base_type() != pg_sys::NUMERICOID => {
                largest(&call.arguments).filter(|bits| *bits < limit)
            }
            _ => None,
        },
        _ => None,
    }
}

/// Whether the expression's type, or its domain, declares a length or a precision.
fn has_modifier(tree: Tree) -> bool {
    // SAFETY: the tree is an expression, and a transaction is open.
    unsafe {
        let mut modifier = pg_sys::exprTypmod(tree.as_ptr());
        pg_sys::getBaseTypeAndTypmod(pg_sys::exprType(tree.as_ptr()), &mut modifier);
        0 <= modifier
    }
}
