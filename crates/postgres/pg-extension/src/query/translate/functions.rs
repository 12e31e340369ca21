//! The built-in functions that parallel query knows, by OID (PostgreSQL 15, `pg_proc.dat`).

use pg_scan::program::{Comparison, Operator};

use crate::binding::pg_sys::*;

/// What the evaluator does in place of a function.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Compare(Comparison),
    /// By the enum's order.
    CompareEnums(Comparison),
    /// The operands are first converted to the type of the result.
    Arithmetic(Operator),
    DateArithmetic(Operator),
    Negate,
    Cast,
    TrimPadding,
    Like {
        is_negated: bool,
    },
    Time(Time),
    Text(Text),
    /// `->`, which is supported only below `->>`.
    JsonMember,
    /// `->>`.
    JsonText,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Time {
    Truncate,
    Extract,
    Bin,
    /// A cast to or from `timestamptz`, or `AT TIME ZONE`.
    Convert,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Text {
    Length,
    /// The length of a `char(n)`.
    UnpaddedLength,
    OctetLength,
    Substring,
    Left,
    Right,
    Trim,
    TrimStart,
    Position,
    StartsWith,
    SplitPart,
    Lower,
    Upper,
}

#[rustfmt::skip]
const OPERATIONS: &[(Operation, &[u32])] = &[
    (Operation::Compare(Comparison::Equal), &[
        F_INT2EQ, F_INT4EQ, F_INT8EQ, F_INT24EQ, F_INT42EQ, F_INT28EQ, F_INT82EQ, F_INT48EQ, F_INT84EQ, F_FLOAT4EQ,
        F_FLOAT8EQ, F_FLOAT48EQ, F_FLOAT84EQ, F_BOOLEQ, F_NUMERIC_EQ, F_UUID_EQ, F_BPCHAREQ, F_TEXTEQ, F_DATE_EQ,
        F_DATE_EQ_TIMESTAMP, F_DATE_EQ_TIMESTAMPTZ, F_TIMESTAMP_EQ_DATE, F_TIMESTAMP_EQ, F_TIMESTAMP_EQ_TIMESTAMPTZ,
        F_TIMESTAMPTZ_EQ_DATE, F_TIMESTAMPTZ_EQ_TIMESTAMP, F_TIMESTAMPTZ_EQ, F_ENUM_EQ,
    ]),
    (Operation::Compare(Comparison::NotEqual), &[
        F_INT2NE, F_INT4NE, F_INT8NE, F_INT24NE, F_INT42NE, F_INT28NE, F_INT82NE, F_INT48NE, F_INT84NE, F_FLOAT4NE,
        F_FLOAT8NE, F_FLOAT48NE, F_FLOAT84NE, F_BOOLNE, F_NUMERIC_NE, F_UUID_NE, F_BPCHARNE, F_TEXTNE, F_DATE_NE,
        F_DATE_NE_TIMESTAMP, F_DATE_NE_TIMESTAMPTZ, F_TIMESTAMP_NE_DATE, F_TIMESTAMP_NE, F_TIMESTAMP_NE_TIMESTAMPTZ,
        F_TIMESTAMPTZ_NE_DATE, F_TIMESTAMPTZ_NE_TIMESTAMP, F_TIMESTAMPTZ_NE, F_ENUM_NE,
    ]),
    (Operation::Compare(Comparison::Less), &[
        F_INT2LT, F_INT4LT, F_INT8LT, F_INT24LT, F_INT42LT, F_INT28LT, F_INT82LT, F_INT48LT, F_INT84LT, F_FLOAT4LT,
        F_FLOAT8LT, F_FLOAT48LT, F_FLOAT84LT, F_BOOLLT, F_NUMERIC_LT, F_UUID_LT, F_BPCHARLT, F_TEXT_LT, F_DATE_LT,
        F_DATE_LT_TIMESTAMP, F_DATE_LT_TIMESTAMPTZ, F_TIMESTAMP_LT_DATE, F_TIMESTAMP_LT, F_TIMESTAMP_LT_TIMESTAMPTZ,
        F_TIMESTAMPTZ_LT_DATE, F_TIMESTAMPTZ_LT_TIMESTAMP, F_TIMESTAMPTZ_LT,
    ]),
    (Operation::Compare(Comparison::LessOrEqual), &[
        F_INT2LE, F_INT4LE, F_INT8LE, F_INT24LE, F_INT42LE, F_INT28LE, F_INT82LE, F_INT48LE, F_INT84LE, F_FLOAT4LE,
        F_FLOAT8LE, F_FLOAT48LE, F_FLOAT84LE, F_BOOLLE, F_NUMERIC_LE, F_UUID_LE, F_BPCHARLE, F_TEXT_LE, F_DATE_LE,
        F_DATE_LE_TIMESTAMP, F_DATE_LE_TIMESTAMPTZ, F_TIMESTAMP_LE_DATE, F_TIMESTAMP_LE, F_TIMESTAMP_LE_TIMESTAMPTZ,
        F_TIMESTAMPTZ_LE_DATE, F_TIMESTAMPTZ_LE_TIMESTAMP, F_TIMESTAMPTZ_LE,
    ]),
    (Operation::Compare(Comparison::Greater), &[
        F_INT2GT, F_INT4GT, F_INT8GT, F_INT24GT, F_INT42GT, F_INT28GT, F_INT82GT, F_INT48GT, F_INT84GT, F_FLOAT4GT,
        F_FLOAT8GT, F_FLOAT48GT, F_FLOAT84GT, F_BOOLGT, F_NUMERIC_GT, F_UUID_GT, F_BPCHARGT, F_TEXT_GT, F_DATE_GT,
        F_DATE_GT_TIMESTAMP, F_DATE_GT_TIMESTAMPTZ, F_TIMESTAMP_GT_DATE, F_TIMESTAMP_GT, F_TIMESTAMP_GT_TIMESTAMPTZ,
        F_TIMESTAMPTZ_GT_DATE, F_TIMESTAMPTZ_GT_TIMESTAMP, F_TIMESTAMPTZ_GT,
    ]),
    (Operation::Compare(Comparison::GreaterOrEqual), &[
        F_INT2GE, F_INT4GE, F_INT8GE, F_INT24GE, F_INT42GE, F_INT28GE, F_INT82GE, F_INT48GE, F_INT84GE, F_FLOAT4GE,
        F_FLOAT8GE, F_FLOAT48GE, F_FLOAT84GE, F_BOOLGE, F_NUMERIC_GE, F_UUID_GE, F_BPCHARGE, F_TEXT_GE, F_DATE_GE,
        F_DATE_GE_TIMESTAMP, F_DATE_GE_TIMESTAMPTZ, F_TIMESTAMP_GE_DATE, F_TIMESTAMP_GE, F_TIMESTAMP_GE_TIMESTAMPTZ,
        F_TIMESTAMPTZ_GE_DATE, F_TIMESTAMPTZ_GE_TIMESTAMP, F_TIMESTAMPTZ_GE,
    ]),
    (Operation::Arithmetic(Operator::Add), &[
        F_INT2PL, F_INT4PL, F_INT8PL, F_INT24PL, F_INT42PL, F_INT28PL, F_INT82PL, F_INT48PL, F_INT84PL, F_FLOAT4PL,
        F_FLOAT8PL, F_FLOAT48PL, F_FLOAT84PL, F_NUMERIC_ADD,
    ]),
    (Operation::Arithmetic(Operator::Subtract), &[
        F_INT2MI, F_INT4MI, F_INT8MI, F_INT24MI, F_INT42MI, F_INT28MI, F_INT82MI, F_INT48MI, F_INT84MI, F_FLOAT4MI,
        F_FLOAT8MI, F_FLOAT48MI, F_FLOAT84MI, F_NUMERIC_SUB,
    ]),
    (Operation::Arithmetic(Operator::Multiply), &[
        F_INT2MUL, F_INT4MUL, F_INT8MUL, F_INT24MUL, F_INT42MUL, F_INT28MUL, F_INT82MUL, F_INT48MUL, F_INT84MUL,
        F_FLOAT4MUL, F_FLOAT8MUL, F_FLOAT48MUL, F_FLOAT84MUL, F_NUMERIC_MUL,
    ]),
    (Operation::Arithmetic(Operator::Divide), &[
        F_INT2DIV, F_INT4DIV, F_INT8DIV, F_INT24DIV, F_INT42DIV, F_INT28DIV, F_INT82DIV, F_INT48DIV, F_INT84DIV,
        F_FLOAT4DIV, F_FLOAT8DIV, F_FLOAT48DIV, F_FLOAT84DIV,
    ]),
    (Operation::Arithmetic(Operator::Modulo), &[
        F_INT2MOD, F_INT4MOD, F_INT8MOD, F_MOD_INT2_INT2, F_MOD_INT4_INT4, F_MOD_INT8_INT8,
    ]),
    (Operation::DateArithmetic(Operator::Add), &[F_DATE_PLI]),
    (Operation::DateArithmetic(Operator::Subtract), &[F_DATE_MII, F_DATE_MI]),
    (Operation::Negate, &[F_INT2UM, F_INT4UM, F_INT8UM, F_FLOAT4UM, F_FLOAT8UM, F_NUMERIC_UMINUS]),
    (Operation::Cast, &[
        F_INT2_INT4, F_INT2_INT8, F_INT4_INT2, F_INT4_INT8, F_INT8_INT2, F_INT8_INT4, F_FLOAT4_INT2, F_FLOAT4_INT4,
        F_FLOAT4_INT8, F_FLOAT8_INT2, F_FLOAT8_INT4, F_FLOAT8_INT8, F_NUMERIC_INT2, F_NUMERIC_INT4, F_NUMERIC_INT8,
        F_FLOAT8_FLOAT4, F_INT4_BOOL, F_TIMESTAMP_DATE, F_DATE_TIMESTAMP, F_INT2_NUMERIC, F_INT4_NUMERIC, F_INT8_NUMERIC,
    ]),
    (Operation::TrimPadding, &[F_TEXT_BPCHAR, F_RTRIM_TEXT]),
    (Operation::Like { is_negated: false }, &[F_TEXTLIKE, F_BPCHARLIKE]),
    (Operation::Like { is_negated: true }, &[F_TEXTNLIKE, F_BPCHARNLIKE]),
    (Operation::CompareEnums(Comparison::Less), &[F_ENUM_LT]),
    (Operation::CompareEnums(Comparison::LessOrEqual), &[F_ENUM_LE]),
    (Operation::CompareEnums(Comparison::Greater), &[F_ENUM_GT]),
    (Operation::CompareEnums(Comparison::GreaterOrEqual), &[F_ENUM_GE]),
    (Operation::Time(Time::Truncate), &[
        F_DATE_TRUNC_TEXT_TIMESTAMP, F_DATE_TRUNC_TEXT_TIMESTAMPTZ, F_DATE_TRUNC_TEXT_TIMESTAMPTZ_TEXT,
    ]),
    (Operation::Time(Time::Extract), &[
        F_EXTRACT_TEXT_DATE, F_EXTRACT_TEXT_TIMESTAMP, F_EXTRACT_TEXT_TIMESTAMPTZ, F_DATE_PART_TEXT_TIMESTAMP,
        F_DATE_PART_TEXT_TIMESTAMPTZ,
    ]),
    (Operation::Time(Time::Bin), &[F_DATE_BIN_INTERVAL_TIMESTAMP_TIMESTAMP, F_DATE_BIN_INTERVAL_TIMESTAMPTZ_TIMESTAMPTZ]),
    (Operation::Time(Time::Convert), &[
        F_DATE_TIMESTAMPTZ, F_TIMESTAMPTZ_DATE, F_TIMESTAMP_TIMESTAMPTZ, F_TIMESTAMPTZ_TIMESTAMP, F_TIMEZONE_TEXT_TIMESTAMP,
        F_TIMEZONE_TEXT_TIMESTAMPTZ,
    ]),
    (Operation::Text(Text::Length), &[F_LENGTH_TEXT, F_CHAR_LENGTH_TEXT, F_CHARACTER_LENGTH_TEXT]),
    (Operation::Text(Text::UnpaddedLength), &[F_LENGTH_BPCHAR, F_CHAR_LENGTH_BPCHAR, F_CHARACTER_LENGTH_BPCHAR]),
    (Operation::Text(Text::OctetLength), &[F_OCTET_LENGTH_TEXT, F_OCTET_LENGTH_BPCHAR]),
    (Operation::Text(Text::Substring), &[
        F_SUBSTRING_TEXT_INT4, F_SUBSTRING_TEXT_INT4_INT4, F_SUBSTR_TEXT_INT4, F_SUBSTR_TEXT_INT4_INT4,
    ]),
    (Operation::Text(Text::Left), &[F_LEFT]),
    (Operation::Text(Text::Right), &[F_RIGHT]),
    (Operation::Text(Text::Trim), &[F_BTRIM_TEXT]),
    (Operation::Text(Text::TrimStart), &[F_LTRIM_TEXT]),
    (Operation::Text(Text::Position), &[F_STRPOS, F_POSITION_TEXT_TEXT]),
    (Operation::Text(Text::StartsWith), &[F_STARTS_WITH]),
    (Operation::Text(Text::SplitPart), &[F_SPLIT_PART]),
    (Operation::Text(Text::Lower), &[F_LOWER_TEXT]),
    (Operation::Text(Text::Upper), &[F_UPPER_TEXT]),
    (Operation::JsonMember, &[F_JSONB_OBJECT_FIELD]),
    (Operation::JsonText, &[F_JSONB_OBJECT_FIELD_TEXT]),
];

/// Stable or immutable functions that the evaluator lacks, and that often compute the value with which a column is compared.
#[rustfmt::skip]
const OTHER_HARMLESS: &[u32] = &[
    F_NOW, F_TRANSACTION_TIMESTAMP, F_CURRENT_SETTING_TEXT, F_CURRENT_SETTING_TEXT_BOOL, F_DATE_PL_INTERVAL,
    F_DATE_MI_INTERVAL, F_TIMESTAMP_PL_INTERVAL, F_TIMESTAMP_MI_INTERVAL, F_TIMESTAMPTZ_PL_INTERVAL,
    F_TIMESTAMPTZ_MI_INTERVAL, F_TIMESTAMP_MI, F_TIMESTAMPTZ_MI, F_INTERVAL_PL, F_INTERVAL_MI, F_INTERVAL_UM,
    F_INTERVAL_MUL, F_MUL_D_INTERVAL, F_INTERVAL_DIV, F_MAKE_INTERVAL, F_MAKE_DATE, F_TO_DATE, F_TO_TIMESTAMP_FLOAT8,
    F_TO_TIMESTAMP_TEXT_TEXT, F_NUMERIC_DIV, F_NUMERIC_NUMERIC_INT4, F_NUMERIC_FLOAT8, F_FLOAT8_NUMERIC, F_TEXTCAT,
    F_LIKE_ESCAPE_TEXT_TEXT, F_BPCHAR_BPCHAR_INT4_BOOL, F_VARCHAR_VARCHAR_INT4_BOOL,
];

pub fn operation(function: u32) -> Option<Operation> {
    let (operation, _) = OPERATIONS.iter().find(|(_, functions)| functions.contains(&function))?;
    Some(*operation)
}

/// What a function is, if it compares two values of one of the evaluator's types.
pub fn comparison(function: Oid) -> Option<Comparison> {
    match operation(function.to_u32())? {
        Operation::Compare(comparison) => Some(comparison),
        _ => None,
    }
}

/// Whether a function has no side effect, and holds nothing but memory when it rejects its arguments.
pub fn is_harmless(function: u32) -> bool {
    OTHER_HARMLESS.contains(&function) || operation(function).is_some()
}
