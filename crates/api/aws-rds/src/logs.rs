//! The actions on log files. An instance's log includes that of its database server.

use anyhow::Result;
use api_service::errors::Recode;
use api_service::{Action, ApiError, Call, listing, refuse};
use cluster_records::hosts;
use cluster_records::layout::Cluster;
use control_api::ErrorCode;
use control_api::audit::{AuditEntries, ENTRIES_MAX, ListAuditEntries};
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
    .differs("Log files are rotated by size, and have numbers instead of dates. The size of `audit/audit.log` is that of the host's whole audit log."),
    Action::write(
        "DownloadDBLogFilePortion",
        download,
        "DBInstanceIdentifier LogFileName Marker NumberOfLines",
    )
    .differs("The lines have Borealis's format. A read-only key is refused, because logs can quote data."),
];

const DEFAULT_LINES: usize = 10_000;
/// The entries of the instance's cluster in the audit log of the instance's host.
const AUDIT_FILE: &str = "audit/audit.log";

fn describe(call: &Call<'_>) -> Result<Value> {
    let ((instance, mut files), input) = (files(call)?, call.input);
    let audit = audit_entries(call, &instance, None, 1)?;
    if let Some(last) = audit.entries.last() {
        files.push((
            AUDIT_FILE.to_owned(),
            LogFileStatus {
                rotation: 0,
                bytes: audit.log_bytes,
                written_at: last.time,
            },
        ));
    }
    let bytes_min = input.integer_within("FileSize", 0, u64::MAX)?;
    files.retain(|(name, file)| {
        input.text("FilenameContains").is_none_or(|part| name.contains(part))
            && input
                .integer("FileLastWritten")
                .is_none_or(|since| since <= file.written_at.0.as_millisecond())
            && bytes_min.is_none_or(|bytes| bytes < file.bytes)
    });
    let count = input.integer_within("MaxRecords", 1, 1000)?.unwrap_or(files.len());
    // The server's own log comes first.
    let order = |(name, _): &(String, _)| format!("{}{name}", u8::from(name == AUDIT_FILE));
    let (files, marker) = listing::page_after(input.text("Marker"), count, files, order)?;
    let listed = files.iter().map(|(name, file)| json!({"LogFileName": name, "LastWritten": file.written_at.0.as_millisecond(), "Size": file.bytes}));
    Ok(json!({"DescribeDBLogFiles": Value::from_iter(listed), "Marker": marker}))
}

fn download(call: &Call<'_>) -> Result<Value> {
    let ((instance, files), wanted) = (files(call)?, call.input.required("LogFileName")?);
    let lines = call.input.integer_within("NumberOfLines", 0, usize::MAX)?;
    let lines = lines.filter(|lines| *lines != 0).unwrap_or(DEFAULT_LINES);
    if wanted == AUDIT_FILE {
        return download_audit(call, &instance, lines.min(ENTRIES_MAX));
    }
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
    let request = ReadLog {
        name: instance.name,
        lines,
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

/// The marker is the number of the last entry that was read.
fn download_audit(call: &Call<'_>, instance: &FoundInstance, limit: usize) -> Result<Value> {
    let after = call.input.text("Marker").map(str::parse::<u64>).transpose();
    let after = after.map_err(|_| ApiError::invalid("The marker is invalid."))?;
    let AuditEntries { entries, has_more, .. } = audit_entries(call, instance, after, limit)?;
    let text: String = entries.iter().map(|entry| format!("{}\n", json!(entry))).collect();
    let marker = entries.last().map(|entry| entry.sequence).or(after).unwrap_or(0);
    Ok(json!({"LogFileData": text, "Marker": marker.to_string(), "AdditionalDataPending": has_more && after.is_some()}))
}

fn audit_entries(call: &Call<'_>, instance: &FoundInstance, after: Option<u64>, limit: usize) -> Result<AuditEntries> {
    let cluster = Cluster::load(&call.host.home.named(&instance.cluster)?)?;
    let entry = cluster.instances.iter().find(|entry| entry.name == instance.name);
    let request = ListAuditEntries {
        // Earlier entries belong to a removed cluster of the same name.
        since: cluster.identity.created_at(),
        host: entry.map(|entry| hosts::name_of(&entry.host).to_owned()),
        after,
        limit,
        ..ListAuditEntries::default()
    };
    call.host.run(Some(&instance.cluster), request)
}

/// The request's instance, and its files under the names that Aurora uses.
fn files(call: &Call<'_>) -> Result<(FoundInstance, Vec<(String, LogFileStatus)>)> {
    let instance = lookup::instance(call.host, call.input.required("DBInstanceIdentifier")?)?;
    let current = match lookup::cluster(call.host, &instance.cluster)?.engine {
        EngineName::Postgresql => "error/postgresql.log",
        _ => "error/mysql-error.log",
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
