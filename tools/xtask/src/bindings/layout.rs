//! Sizes and offsets on x86-64 Linux.

use anyhow::{Context, Result, bail};

use super::declarations::{Declaration, Declarations, Record};

#[derive(Clone, Copy)]
pub struct Layout {
    pub bytes: usize,
    pub alignment: usize,
}

/// The layout of a record, and the bytes that each field occupies.
pub fn of_record(record: &Record, all: &Declarations) -> Result<(Layout, Vec<std::ops::Range<usize>>)> {
    let (mut end, mut alignment, mut places) = (0_usize, record.alignment_min, Vec::new());
    for (_, type_) in &record.fields {
        let field = of_type(type_, all)?;
        let field_alignment = field.alignment.min(record.field_alignment_max);
        let start = if record.is_union {
            0
        } else {
            end.next_multiple_of(field_alignment)
        };
        places.push(start..start + field.bytes);
        end = end.max(start + field.bytes);
        alignment = alignment.max(field_alignment);
    }
    let bytes = end.next_multiple_of(alignment);
    Ok((Layout { bytes, alignment }, places))
}

fn of_type(type_: &str, all: &Declarations) -> Result<Layout> {
    let scalar = |bytes| {
        Ok(Layout {
            bytes,
            alignment: bytes,
        })
    };
    let array = |element, count: usize| {
        of_type(element, all).map(|one| Layout {
            bytes: one.bytes * count,
            ..one
        })
    };
    if let Some(inner) = type_.strip_prefix('[') {
        let (element, count) = inner.rsplit_once("; ").context("an array has no length")?;
        return array(element, count.trim_end_matches(']').parse()?);
    }
    let (name, argument) = type_
        .strip_suffix('>')
        .and_then(|open| open.split_once('<'))
        .unwrap_or((type_, ""));
    match name {
        _ if name.starts_with('*') => scalar(8),
        "bool" | "c_char" | "i8" | "u8" => scalar(1),
        "i16" | "u16" => scalar(2),
        "i32" | "u32" | "f32" => scalar(4),
        "i64" | "u64" | "f64" | "isize" | "usize" | "Option" => scalar(8),
        "i128" | "u128" => scalar(16),
        "FlexibleArray" | "__BindgenUnionField" => array(argument, 0),
        "__BindgenBitfieldUnit" => array(argument, 1),
        _ => match all.types.get(name.trim_end_matches("::Type")) {
            Some(Declaration::Alias(type_) | Declaration::Enumeration { type_, .. }) => of_type(type_, all),
            Some(Declaration::Record(record)) => Ok(of_record(record, all)?.0),
            _ => bail!("the size of {type_} is unknown"),
        },
    }
}
