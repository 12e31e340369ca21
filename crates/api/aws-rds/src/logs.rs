//! The actions on log files. An instance's log includes that of its database server.

use anyhow::Result;
use api_service::errors::Recode;
use api_service::{Action, ApiError, Call, listing, refuse};
use control_api::ErrorCode;
use control_api::engine::EngineName;
use control_api::hosts::{ListLogFiles, LogFileStatus, LogPosition, ReadLog};
use serde_json::{Value, json};

use crate::lookup::{self, FoundInstance};

pub(crate) const ACTIONS: &[Action] = &[
    Action::read(
        "DescribeDBLogFiles",
        describe,
        "DBInstanceIdentifier FilenameContains FileLastWritten FileSize MaxRecords Marker",
    )
    .differs("Log files are rotated by size, and have numbers instead of dates."),
    Action::write(
        "DownloadDBLogFilePortion",
        download,
        "DBInstanceIdentifier LogFileName Marker NumberOfLines",
    )
    .differs("The lines have Borealis's format. A read-only key is refused, because logs can quote data."),
];

const DEFAULT_LINES: usize = 10_000;

fn describe(call: &Call<'_>) -> Result<Value> {
    let ((_, mut files), input) = (files(call)?, call.input);
    let bytes_min = input.integer_within("FileSize", 0, u64::MAX)?;
    files.retain(|(name, file)| {
        input.text("FilenameContains").is_none_or(|part| name.contains(part))
            && input
                .integer("FileLastWritten")
                .is_none_or(|since| since <= file.written_at.0.as_millisecond())
            && bytes_min.is_none_or(|bytes| bytes < file.bytes)
    });
    let count = input.integer_within("MaxRecords", 1, 1000)?.unwrap_or(files.len());
    let (files, marker) = listing::page_after(input.text("Marker"), count, files, |(name, _)| name.clone())?;
    let listed = files.iter().map(|(name, file)| json!({"LogFileName": name, "LastWritten": file.written_at.0.as_millisecond(), "Size": file.bytes}));
    Ok(json!({"DescribeDBLogFiles": Value::from_iter(listed), "Marker": marker}))
}

fn download(call: &Call<'_>) -> Result<Value> {
    let ((instance, files), wanted) = (files(call)?, call.input.required("LogFileName")?);
    let Some((_, file)) = files.iter().find(|(name, _)| name == wanted) else {
        refuse!(
            "DBLogFileNotFoundFault",
            "DBLog File: {wanted}, is not found on the DB instance."
        );
    };
    let from = call
        .input
        .text("Marker")
        .map(|marker| position(marker).ok_or_else(|| ApiError::invalid("The marker is invalid.")));
    let lines = call.input.integer_within("NumberOfLines", 0, usize::MAX)?;
    let request = ReadLog {
        name: instance.name,
        lines: lines.filter(|lines| *lines != 0).unwrap_or(DEFAULT_LINES),
        rotation: file.rotation,
        from: from.transpose()?,
    };
    let portion = call
        .host
        .run(Some(&instance.cluster), request)
        .recode(ErrorCode::NotFound, "DBLogFileNotFoundFault")?;
    let marker = format!("{}:{}", portion.next.file, portion.next.offset);
    Ok(json!({"LogFileData": portion.text, "Marker": marker, "AdditionalDataPending": portion.has_more}))
}

/// The request's instance, and its files under the names that Aurora uses.
fn files(call: &Call<'_>) -> Result<(FoundInstance, Vec<(String, LogFileStatus)>)> {
    let instance = lookup::instance(call.host, call.input.required("DBInstanceIdentifier")?)?;
    let current = match lookup::cluster(call.host, &instance.cluster)?.engine {
        EngineName::Postgresql => "error/postgresql.log",
        EngineName::Mariadb => "error/mysql-error.log",
    };
    let name = instance.name.clone();
    let files = call.host.run(Some(&instance.cluster), ListLogFiles { name })?;
    let named = files.into_iter().map(|file| match file.rotation {
        0 => (current.to_owned(), file),
        rotation => (format!("{current}.{rotation}"), file),
    });
    Ok((instance, named.collect()))
}

/// RDS documents the marker `0` for the beginning of a file.
fn position(marker: &str) -> Option<LogPosition> {
    let (file, offset) = marker.split_once(':').unwrap_or((marker, "0"));
    Some(LogPosition {
        file: file.parse().ok()?,
        offset: offset.parse().ok()?,
    })
}
