//! Parquet files out of a binary `COPY` (PostgreSQL 15, "COPY", "Binary Format"). A file has one row group, and no more than
//! that is in memory.

use std::io::Read;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::data_type::{
    BoolType, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type, Int64Type,
};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::Type;

use crate::columns::{Column, Kind};

/// The signature, no flags, and no extension.
const HEADER: &[u8; 19] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
/// From 1970, where Parquet's times begin, to 2000, where PostgreSQL's do.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_US: i64 = EPOCH_DAYS as i64 * 86_400_000_000;
/// Values that are converted at once.
const BATCH_VALUES: usize = 1024;

/// The values of one column, as `COPY` gives them.
#[derive(Clone, Default)]
struct Values {
    /// `None`: NULL.
    lengths: Vec<Option<u32>>,
    content: Vec<u8>,
}

/// Cuts the rows into files of about so many bytes before compression. All but the last go to `put`.
pub(crate) fn split(
    mut rows: impl Read,
    columns: &[Column],
    file_bytes: usize,
    put: &mut dyn FnMut(Vec<u8>) -> Result<()>,
) -> Result<Vec<u8>> {
    ensure!(next(&mut rows)? == *HEADER, "psql gives no binary COPY");
    let empty = vec![Values::default(); columns.len()];
    let (mut group, mut bytes) = (empty.clone(), 0);
    while let Ok(count) = usize::try_from(i16::from_be_bytes(next(&mut rows)?)) {
        ensure!(count == columns.len(), "a row has {count} of {} columns", columns.len());
        if file_bytes <= bytes {
            put(file(columns, std::mem::replace(&mut group, empty.clone()))?)?;
            bytes = 0;
        }
        for values in &mut group {
            let length = u32::try_from(i32::from_be_bytes(next(&mut rows)?)).ok();
            let (start, added) = (values.content.len(), length.unwrap_or(0) as usize);
            values.content.resize(start + added, 0);
            rows.read_exact(&mut values.content[start..]).context("read a value")?;
            values.lengths.push(length);
            bytes += size_of_val(&length) + added;
        }
    }
    file(columns, group)
}

fn next<const BYTES: usize>(rows: &mut impl Read) -> Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    rows.read_exact(&mut bytes).context("read a row")?;
    Ok(bytes)
}

fn file(columns: &[Column], group: Vec<Values>) -> Result<Vec<u8>> {
    let fields = columns.iter().map(field).collect::<Result<_>>()?;
    let schema = Type::group_type_builder("schema").with_fields(fields).build()?;
    let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
    let mut file = SerializedFileWriter::new(Vec::new(), schema.into(), properties.into())?;
    let mut row_group = file.next_row_group()?;
    for (column, values) in columns.iter().zip(group) {
        let mut writer = row_group.next_column()?.expect("the schema has every column");
        write_column(&mut writer, column.kind, &values).with_context(|| format!("the column {}", column.name))?;
        writer.close()?;
    }
    row_group.close()?;
    Ok(file.into_inner()?)
}

fn field(column: &Column) -> Result<Arc<Type>> {
    let of = |physical| Type::primitive_type_builder(&column.name, physical).with_repetition(Repetition::OPTIONAL);
    let meaning = |physical, logical| of(physical).with_logical_type(Some(logical));
    let field = match column.kind {
        Kind::Boolean => of(Physical::BOOLEAN),
        Kind::Integer16 => meaning(Physical::INT32, LogicalType::integer(16, true)),
        Kind::Integer32 => of(Physical::INT32),
        Kind::Integer64 => of(Physical::INT64),
        Kind::Float32 => of(Physical::FLOAT),
        Kind::Float64 => of(Physical::DOUBLE),
        Kind::Date => meaning(Physical::INT32, LogicalType::Date),
        Kind::Timestamp { is_utc } => meaning(Physical::INT64, LogicalType::timestamp(is_utc, TimeUnit::MICROS)),
        Kind::Decimal { precision, scale } => {
            let decimal = meaning(Physical::FIXED_LEN_BYTE_ARRAY, LogicalType::decimal(scale, precision));
            decimal.with_length(16).with_precision(precision).with_scale(scale)
        }
        Kind::Binary => of(Physical::BYTE_ARRAY),
        Kind::Uuid => meaning(Physical::FIXED_LEN_BYTE_ARRAY, LogicalType::Uuid).with_length(16),
        Kind::Text => meaning(Physical::BYTE_ARRAY, LogicalType::String),
    };
    Ok(field.build()?.into())
}

fn write_column(writer: &mut SerializedColumnWriter, kind: Kind, values: &Values) -> Result<()> {
    const TOO_LATE: &str = "a time is later than Parquet's last";
    match kind {
        Kind::Boolean => write::<BoolType>(writer, values, |bytes| Ok(bytes == [1])),
        Kind::Integer16 => write::<Int32Type>(writer, values, |bytes| Ok(i16::from_be_bytes(bytes.try_into()?).into())),
        Kind::Integer32 => write::<Int32Type>(writer, values, |bytes| Ok(i32::from_be_bytes(bytes.try_into()?))),
        Kind::Integer64 => write::<Int64Type>(writer, values, |bytes| Ok(i64::from_be_bytes(bytes.try_into()?))),
        Kind::Float32 => write::<FloatType>(writer, values, |bytes| Ok(f32::from_be_bytes(bytes.try_into()?))),
        Kind::Float64 => write::<DoubleType>(writer, values, |bytes| Ok(f64::from_be_bytes(bytes.try_into()?))),
        Kind::Date => write::<Int32Type>(writer, values, |bytes| {
            let days = i32::from_be_bytes(bytes.try_into()?);
            days.checked_add(EPOCH_DAYS).context(TOO_LATE)
        }),
        Kind::Timestamp { .. } => write::<Int64Type>(writer, values, |bytes| {
            let at_us = i64::from_be_bytes(bytes.try_into()?);
            at_us.checked_add(EPOCH_US).context(TOO_LATE)
        }),
        Kind::Decimal { .. } => write::<FixedLenByteArrayType>(writer, values, |digits| {
            let unscaled: i128 = str::from_utf8(digits)?.parse()?;
            Ok(unscaled.to_be_bytes().to_vec().into())
        }),
        Kind::Uuid => write::<FixedLenByteArrayType>(writer, values, |bytes| Ok(bytes.to_vec().into())),
        Kind::Binary | Kind::Text => write::<ByteArrayType>(writer, values, |bytes| Ok(bytes.to_vec().into())),
    }
}

fn write<D: DataType>(
    writer: &mut SerializedColumnWriter,
    values: &Values,
    convert: impl Fn(&[u8]) -> Result<D::T>,
) -> Result<()> {
    let mut rest = &values.content[..];
    for lengths in values.lengths.chunks(BATCH_VALUES) {
        let levels: Vec<i16> = lengths.iter().map(|length| length.is_some().into()).collect();
        let mut batch = Vec::new();
        for length in lengths.iter().flatten() {
            let bytes;
            (bytes, rest) = rest.split_at(*length as usize);
            batch.push(convert(bytes)?);
        }
        writer.typed::<D>().write_batch(&batch, Some(&levels), None)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use parquet::file::reader::SerializedFileReader;
    use parquet::record::Field;
    use parquet::record::reader::RowIter;

    use super::*;

    #[test]
    fn files_have_every_row_once_and_rows_that_break_off_are_an_error() {
        let value = |number: i32| (number % 7 != 0).then_some(number);
        let mut rows = HEADER.to_vec();
        for number in 0..5000 {
            rows.extend(1i16.to_be_bytes());
            let field = value(number).map_or(vec![-1], |number| vec![4, number]);
            rows.extend(field.into_iter().flat_map(i32::to_be_bytes));
        }
        rows.extend((-1i16).to_be_bytes());
        let (name, kind) = ("number".to_owned(), Kind::Integer32);
        let (columns, mut files) = ([Column { name, kind }], Vec::new());
        let mut put = |file| {
            files.push(file);
            Ok(())
        };
        let last = split(&rows[..], &columns, 20_000, &mut put).expect("it is read");
        files.push(last);
        assert_eq!(files.len(), 3);
        let open = |file| SerializedFileReader::new(Bytes::from(file)).expect("it is Parquet");
        let read = files
            .into_iter()
            .flat_map(|file| RowIter::from_file_into(Box::new(open(file))));
        let read = read.map(|row| row.expect("it is a row").into_columns().remove(0).1);
        assert!(read.eq((0..5000).map(|number| value(number).map_or(Field::Null, Field::Int))));
        assert!(split(&rows[..rows.len() - 2], &columns, usize::MAX, &mut |_| Ok(())).is_err());
    }
}
