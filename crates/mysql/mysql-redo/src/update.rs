//! Overwrites fields of a row, which keeps its length.

use innodb_page::bytes::{OUTSIDE, range};
use innodb_page::{Malformed, Page};
use mysql_log::{SystemFields, UpdatedField};

use crate::layout::Layout;

const IS_NULL: u8 = 0x80;

pub(crate) fn write_system_fields(
    page: &mut Page,
    layout: &Layout,
    row: usize,
    fields: Option<SystemFields>,
) -> Result<(), Malformed> {
    let Some(SystemFields {
        number,
        transaction,
        roll_pointer,
    }) = fields
    else {
        return Ok(());
    };
    let transaction = transaction.to_be_bytes();
    for (number, value) in [(number, &transaction[2..]), (number + 1, &roll_pointer[..])] {
        write_field(
            page,
            layout,
            row,
            UpdatedField {
                number,
                value: Some(value),
            },
        )?;
    }
    Ok(())
}

pub(crate) fn write_field(
    page: &mut Page,
    layout: &Layout,
    row: usize,
    field: UpdatedField<'_>,
) -> Result<(), Malformed> {
    let place = layout.place(page, row, field.number)?;
    let bytes = &mut page[range(place.bytes.start, place.bytes.len())?];
    match (field.value, place.null_flag) {
        (Some(value), _) if value.len() == bytes.len() => bytes.copy_from_slice(value),
        (None, Some(_)) => bytes.fill(0),
        _ => return Err(Malformed("the update changes the length of a field")),
    }
    if let Some(at) = place.null_flag {
        let byte = page.get_mut(at).ok_or(OUTSIDE)?;
        *byte = *byte & !IS_NULL | if field.value.is_none() { IS_NULL } else { 0 };
    }
    Ok(())
}
