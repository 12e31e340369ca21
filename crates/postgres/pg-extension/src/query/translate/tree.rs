//! A safe view of PostgreSQL's expression trees.

use std::marker::PhantomData;

use crate::binding::pg_sys::{self, List, Node, NodeTag, Oid};
use crate::server::lists;

/// A node of a planned expression.
#[derive(Clone, Copy)]
pub struct Tree<'a>(*mut Node, PhantomData<&'a Node>);

/// A call of a function or an operator.
pub struct Call<'a> {
    pub function: u32,
    pub collation: Oid,
    pub arguments: Vec<Tree<'a>>,
}

/// The kinds of node that translation knows.
pub enum Kind<'a> {
    Var(&'a pg_sys::Var),
    Const(&'a pg_sys::Const),
    Param(&'a pg_sys::Param),
    /// `CURRENT_DATE` and its relatives.
    CurrentTime,
    Call(Call<'a>),
    Any(Call<'a>),
    All(Call<'a>),
    NullIf(Call<'a>),
    /// A conversion that changes no byte, of a value or of the elements of an array.
    Relabel(Tree<'a>),
    /// A conversion through the text form.
    ViaText(Tree<'a>),
    Array(Vec<Tree<'a>>),
    Logic(pg_sys::BoolExprType::Type, Vec<Tree<'a>>),
    NullTest(pg_sys::NullTestType::Type, Tree<'a>),
    BooleanTest(pg_sys::BoolTestType::Type, Tree<'a>),
    Coalesce(Vec<Tree<'a>>),
    Case {
        operand: Option<Tree<'a>>,
        arms: Vec<(Tree<'a>, Tree<'a>)>,
        otherwise: Tree<'a>,
    },
    /// The operand of the enclosing `CASE`.
    CaseOperand,
    Other,
}

impl<'a> Tree<'a> {
    /// # Safety
    /// `node` must be an expression that outlives the result, which is used only in the current transaction.
    pub unsafe fn new<T>(node: *mut T) -> Self {
        Tree(node.cast(), PhantomData)
    }

    pub fn as_ptr<T>(self) -> *mut T {
        self.0.cast()
    }

    /// The type of the result, or the base type if that is a domain.
    pub fn base_type(self) -> Oid {
        // SAFETY: this is an expression, and a transaction is open.
        unsafe { pg_sys::getBaseType(pg_sys::exprType(self.as_ptr())) }
    }

    pub fn kind(self) -> Kind<'a> {
        // SAFETY: the tag names the node's type, and its operands are expressions with the same lifetime.
        unsafe {
            match (*self.0).type_ {
                NodeTag::T_Var => Kind::Var(&*self.as_ptr()),
                NodeTag::T_Const => Kind::Const(&*self.as_ptr()),
                NodeTag::T_Param => Kind::Param(&*self.as_ptr()),
                NodeTag::T_SQLValueFunction if self.base_type() != pg_sys::NAMEOID => Kind::CurrentTime,
                NodeTag::T_FuncExpr => {
                    let node: &pg_sys::FuncExpr = &*self.as_ptr();
                    Kind::Call(call(node.funcid, node.inputcollid, node.args))
                }
                tag @ (NodeTag::T_OpExpr | NodeTag::T_NullIfExpr) => {
                    let node: &pg_sys::OpExpr = &*self.as_ptr();
                    let kind = if tag == NodeTag::T_OpExpr {
                        Kind::Call
                    } else {
                        Kind::NullIf
                    };
                    kind(call(pg_sys::get_opcode(node.opno), node.inputcollid, node.args))
                }
                NodeTag::T_ScalarArrayOpExpr => {
                    let node: &pg_sys::ScalarArrayOpExpr = &*self.as_ptr();
                    let kind = if node.useOr { Kind::Any } else { Kind::All };
                    kind(call(pg_sys::get_opcode(node.opno), node.inputcollid, node.args))
                }
                NodeTag::T_RelabelType => Kind::Relabel(Tree::new((*self.as_ptr::<pg_sys::RelabelType>()).arg)),
                NodeTag::T_ArrayCoerceExpr => {
                    let node: &pg_sys::ArrayCoerceExpr = &*self.as_ptr();
                    match Tree::new(node.elemexpr).without_labels().kind() {
                        Kind::CaseOperand => Kind::Relabel(Tree::new(node.arg)),
                        _ => Kind::Other,
                    }
                }
                NodeTag::T_CoerceViaIO => Kind::ViaText(Tree::new((*self.as_ptr::<pg_sys::CoerceViaIO>()).arg)),
                NodeTag::T_ArrayExpr => Kind::Array(trees((*self.as_ptr::<pg_sys::ArrayExpr>()).elements)),
                NodeTag::T_BoolExpr => {
                    let node: &pg_sys::BoolExpr = &*self.as_ptr();
                    Kind::Logic(node.boolop, trees(node.args))
                }
                NodeTag::T_NullTest => match &*self.as_ptr::<pg_sys::NullTest>() {
                    node if node.argisrow => Kind::Other,
                    node => Kind::NullTest(node.nulltesttype, Tree::new(node.arg)),
                },
                NodeTag::T_BooleanTest => {
                    let node: &pg_sys::BooleanTest = &*self.as_ptr();
                    Kind::BooleanTest(node.booltesttype, Tree::new(node.arg))
                }
                NodeTag::T_CoalesceExpr => Kind::Coalesce(trees((*self.as_ptr::<pg_sys::CoalesceExpr>()).args)),
                NodeTag::T_CaseExpr => {
                    let node: &pg_sys::CaseExpr = &*self.as_ptr();
                    let arms = lists::pointers::<pg_sys::CaseWhen>(node.args).into_iter();
                    Kind::Case {
                        operand: (!node.arg.is_null()).then(|| Tree::new(node.arg)),
                        arms: arms
                            .map(|arm| (Tree::new((*arm).expr), Tree::new((*arm).result)))
                            .collect(),
                        otherwise: Tree::new(node.defresult),
                    }
                }
                NodeTag::T_CaseTestExpr => Kind::CaseOperand,
                _ => Kind::Other,
            }
        }
    }

    /// The expression below any conversions that change no byte.
    pub fn without_labels(mut self) -> Self {
        while let Kind::Relabel(operand) = self.kind() {
            self = operand;
        }
        self
    }
}

/// # Safety
/// Each element must satisfy [`Tree::new`].
unsafe fn trees<'a>(list: *mut List) -> Vec<Tree<'a>> {
    // SAFETY: see above.
    unsafe {
        lists::pointers::<Node>(list)
            .into_iter()
            .map(|node| Tree::new(node))
            .collect()
    }
}

/// # Safety
/// Each argument must satisfy [`Tree::new`].
unsafe fn call<'a>(function: Oid, collation: Oid, arguments: *mut List) -> Call<'a> {
    // SAFETY: see above.
    let arguments = unsafe { trees(arguments) };
    Call {
        function: function.to_u32(),
        collation,
        arguments,
    }
}
