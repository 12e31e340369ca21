//! The rules of random expressions.
//!
//! `{int4}` is an expression of that type, and `{=int4}` a constant or a parameter. `T` is the type of the result or, in a
//! condition, of some column. `{a|b}` is one of these texts. A rule that can raise an error starts with `!`,
//! and one that the evaluator may have to leave to PostgreSQL ends with `?`.

pub const COMPARISONS: [&str; 6] = ["=", "<>", "<", "<=", ">", ">="];
pub const PATTERN_PARTS: [&str; 16] = [
    "%", "%", "%", "%", "_", "_", "a", "a", "b", "ab", "A", "é", "本", " ", r"\_", r"\%",
];

/// The fields of `extract`. The first eight are also units of `date_trunc`.
pub const UNITS: [&str; 13] = [
    "second", "minute", "hour", "day", "week", "month", "quarter", "year", "dow", "isodow", "doy", "isoyear", "epoch",
];

/// The rules for a result of any type.
pub const GENERIC: &[&str] = &[
    "CASE WHEN {bool} THEN {T} ELSE {T} END",
    "CASE WHEN {bool} THEN {T} WHEN {bool} THEN {=T} END",
    "CASE {int4} WHEN {=int4} THEN {T} WHEN {int2} THEN {=T} ELSE {T} END",
    "coalesce({T}, {T}, {=T})",
    "nullif({T}, {=T})",
    "{greatest|least}({T}, {=T})?",
];

const CONDITIONS: &[&str] = &[
    "{T} {compare} {=T}",
    "{T} {compare} {=T}",
    "{=T} {compare} {T}",
    "{T} {compare} {T}",
    "{T} {|NOT} BETWEEN {|SYMMETRIC} {=T} AND {=T}",
    "{T} {|NOT} IN ({=T}, {=T}, {=T})",
    "{T} {|NOT} IN ({=T}, {=T}, {=T}, {=T}, {=T}, {=T}, {=T}, {=T}, {=T}, {=T})",
    "{T} {compare} {ANY|ALL} (ARRAY[{=T}, {=T}])?",
    "{int4} {= ANY|<> ALL} ({ARRAY[]|NULL|ARRAY[[1, 2], [4294967297, NULL]]}::int8[])",
    "{T} IS {|NOT} DISTINCT FROM {T}?",
    "{T} IS {|NOT} NULL",
    "{column} IS {|NOT} NULL",
    "{bool} IS {|NOT} {TRUE|FALSE|UNKNOWN}",
    "NOT {bool}",
    "{bool} {AND|OR} {bool}",
    "{bool} OR {bool} {AND|OR} {bool}",
    "{int2} {compare} {int8}",
    "{int4} {compare} {=int8}",
    "{int8} {compare} {numeric}",
    "{int8} {compare} {float8}",
    "{float4} {compare} {float8}",
    "{date} {compare} {timestamp}",
    "{date} {compare} {=timestamp}",
    "{timestamp} {compare} {=date}",
    "{timestamptz} {compare} {=date}",
    "{timestamp} {compare} {=timestamptz}",
    "{timestamptz} {compare} now() - interval '25 years'",
    "{bpchar} {compare} {text}",
    "!{text} {|NOT} LIKE {pattern}",
    "!{bpchar} {|NOT} LIKE {pattern}",
    "!{text} {LIKE|LIKE|ILIKE} {pattern} {||ESCAPE 'b'|ESCAPE ''}?",
    "!{text} LIKE {=text}",
    "!starts_with({text}, {=text})",
    "{jsonb} ->> '{word|n|absent}' IS {|NOT} NULL",
    "!({jsonb} -> 'in' ->> 'b')::bool",
    "{timestamptz} {compare} {timestamp}?",
];

/// The rules for a result of this type.
pub fn rules(base: &str) -> &'static [&'static str] {
    match base {
        "bool" => CONDITIONS,
        "int2" => &[
            "!{T} {+|-|*|/|%} {T}",
            "!{T} {+|-|*|/|%} {=T}",
            "!- {T}",
            "!{int4}::int2",
        ],
        "int4" => &[
            "!{T} {+|-|*|/|%} {T}",
            "!{T} {+|-|*|/|%} {=T}",
            "!{int2} {+|-|*|/} {T}",
            "!- {T}",
            "!{+|@} {T}?",
            "!{date} - {date}",
            "!{int8}::int4",
            "{T} % {7|-1}",
            "{bool}::int4",
            "{length|octet_length}({text})",
            "{length|octet_length}({bpchar})",
            "!strpos({text}, {=text})",
            "!({jsonb} ->> 'n')::int4",
            "!extract({field} FROM {timestamptz})::int4",
        ],
        "int8" => &[
            "!{T} {+|-|*|/|%} {T}",
            "!{T} {+|-|*|/} {int4}",
            "!{=int2} {+|-|*|/} {T}",
            "!- {T}",
            "{int4}::int8 * {int4}",
        ],
        "float4" => &[
            "!{T} {+|-|*|/} {T}",
            "!{T} {+|-|*|/} {=T}",
            "- {T}",
            "{int8}::float4",
            "!{float8}::float4?",
        ],
        "float8" => &[
            "!{T} {+|-|*|/} {T}",
            "!{float4} {+|-|*|/} {=T}",
            "- {T}",
            "{float4}::float8",
            "{int8}::float8",
            "!date_part('{field}', {timestamptz})?",
            "!({jsonb} -> 'in' ->> 'x')::float8",
        ],
        "numeric" => &[
            "{T} {+|-|*} {T}",
            "{T} {+|-|*} {=T}",
            "{T} * (1 - {T})",
            "{int4} {+|-|*} {T}",
            "- {T}",
            "{int8}::numeric",
            "!extract({field} FROM {timestamp})",
            "!extract({field} FROM {timestamptz})",
            "!extract({day|week|year|doy|epoch} FROM {date})",
            "!({jsonb} -> 'in' ->> 'x')::numeric",
            "!{T} {/ 3|% 2|::numeric(12, 1)}?",
        ],
        "date" => &[
            "!{T} {+|-} {int4}",
            "!{=int4} + {T}?",
            "{timestamp}::date",
            "!{timestamptz}::date",
        ],
        "timestamp" => &[
            "!{date}::timestamp",
            "!{=T} + interval '1 month'",
            "!{T}::timestamp(0)?",
            "!date_trunc({unit}, {T})",
            "!date_bin('{7 min|1 day|36 h}', {T}, {=T})",
            "!{timestamptz}::timestamp",
            "!{timestamptz} AT TIME ZONE '{UTC|Pacific/Auckland|Asia/Kathmandu}'",
        ],
        "timestamptz" => &[
            "!{=T} - interval '1 day'",
            "!{timestamp}::timestamptz",
            "!{date}::timestamptz",
            "!date_trunc({unit}, {T}{||, 'Pacific/Auckland'})",
            "!date_bin('{7 min|1 day|36 h}', {T}, {=T})",
            "!{timestamp} AT TIME ZONE '{UTC|Pacific/Auckland}'",
            "!{timestamp} AT TIME ZONE '{NZST|+3}'?",
        ],
        "text" => &[
            "{bpchar}::text",
            "{T}::{varchar|varchar(2)}::text?",
            "{lower|upper|btrim|ltrim|rtrim}({T})",
            "{left|right}({T}, {0|1|3})",
            "{left|right}({T}, -1)?",
            "substr({T}, {-1|0|1|2|9}{|, 0|, 2|, 2147483647})",
            "!substr({T}, {=int4}, {=int4})?",
            "!split_part({T}, {=T}, {1|2|3})",
            "{mood}::text",
            "{jsonb} {->> 'word'|->> 'n'|->> 'in'|-> 'in' ->> 'x'|-> 'in' ->> 'b'|-> 'n' ->> 'n'}",
        ],
        "bpchar" => &["{text}::bpchar", "{text}::char(3)?"],
        _ => GENERIC,
    }
}
