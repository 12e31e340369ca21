//! Lists and reads the daemons' log files, on this host or through the API process of another.

use std::fs::{File, Metadata};
use std::io::ErrorKind;
use std::os::unix::fs::{FileExt, MetadataExt};

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use control_api::hosts::{ListLogFiles, LogFileStatus, LogPortion, LogPosition, ReadLog};
use control_api::time::Time;
use control_api::{error, require};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, to_value};

use crate::host_queries::{self, Topic};

const PORTION_BYTES_MAX: u64 = 1 << 20;

/// A query that names a daemon by its own name.
#[derive(Serialize, Deserialize)]
pub enum LogQuery {
    /// See [`ListLogFiles`].
    List(ListLogFiles),
    /// See [`ReadLog`].
    Read(ReadLog),
}

/// Answers a query from the files of this host or another. `T` is the result of the query's operation.
pub fn ask<T: DeserializeOwned>(layout: &Layout, remote_host: Option<&str>, query: LogQuery) -> Result<T> {
    Ok(serde_json::from_value(match remote_host {
        Some(host) => host_queries::ask(&layout.home(), host, Topic::Logs, &(layout.name(), query))?,
        None => answer(layout, &query)?,
    })?)
}

/// Answers the queries of other hosts until the process ends.
pub fn serve(home: &Layout) -> Result<()> {
    let own = home.clone();
    host_queries::serve(home, Topic::Logs, move |(cluster, query): (String, LogQuery)| {
        answer(&own.named(&cluster)?, &query)
    })
}

fn answer(layout: &Layout, query: &LogQuery) -> Result<Value> {
    Ok(match query {
        LogQuery::List(request) => to_value(list(&open(layout, &request.name)?)?)?,
        LogQuery::Read(request) => to_value(read(&open(layout, &request.name)?, request)?)?,
    })
}

/// A daemon's files, newest first. A later rotation does not affect open files.
fn open(layout: &Layout, name: &str) -> Result<Vec<(File, Metadata)>> {
    require!(!name.contains(['/', '\0']), NotFound, "there is no daemon {name:?}");
    let (mut files, mut path) = (Vec::new(), layout.log_file(name));
    loop {
        let file = match File::open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(files),
            file => file.with_context(|| format!("read {}", path.display()))?,
        };
        let metadata = file.metadata()?;
        files.push((file, metadata));
        path = layout.log_file(name).with_extension(format!("log.{}", files.len()));
    }
}

fn list(files: &[(File, Metadata)]) -> Result<Vec<LogFileStatus>> {
    let statuses = files.iter().zip(0..=u8::MAX).map(|((_, metadata), rotation)| {
        let written_at = Time(metadata.modified()?.try_into()?);
        Ok(LogFileStatus {
            rotation,
            bytes: metadata.len(),
            written_at,
        })
    });
    statuses.collect()
}

/// A reader whose file was rotated gets the rest of it, and then the newer files up to the requested one.
fn read(files: &[(File, Metadata)], request: &ReadLog) -> Result<LogPortion> {
    let requested = usize::from(request.rotation);
    let resumed = request.from.and_then(|from| {
        let is_same = |(_, metadata): &(File, Metadata)| metadata.ino() == from.file && from.offset <= metadata.len();
        Some((files.iter().position(is_same)?, from.offset))
    });
    let (index, offset) = resumed.unwrap_or((requested, 0));
    let (file, metadata) = files
        .get(index)
        .context(error!(NotFound, "{} has no such log file", request.name))?;
    let start = request
        .from
        .map_or(metadata.len().saturating_sub(PORTION_BYTES_MAX), |_| offset);
    let mut bytes = vec![0; (metadata.len() - start).min(PORTION_BYTES_MAX) as usize];
    file.read_exact_at(&mut bytes, start)?;
    let is_truncated = bytes.len() as u64 == PORTION_BYTES_MAX;
    let lines = bytes.split_inclusive(|byte| *byte == b'\n');
    let count = request
        .lines
        .min(lines.clone().count().saturating_sub(is_truncated.into()).max(1));
    let range = match request.from {
        Some(_) => 0..lines.take(count).map(<[u8]>::len).sum(),
        None => bytes.len() - lines.rev().take(count).map(<[u8]>::len).sum::<usize>()..bytes.len(),
    };
    let end = start + range.end as u64;
    let next = match end == metadata.len() && requested < index {
        true => LogPosition {
            file: files[index - 1].1.ino(),
            offset: 0,
        },
        false => LogPosition {
            file: metadata.ino(),
            offset: end,
        },
    };
    let text = String::from_utf8_lossy(&bytes[range]).into_owned();
    Ok(LogPortion {
        text,
        next,
        has_more: end < metadata.len() || requested < index,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_rotation_between_two_portions_skips_no_line() -> Result<()> {
        let layout = Layout::new(std::env::temp_dir().join(format!("borealis-log-files-{}", std::process::id())));
        fs::create_dir_all(layout.directory().join("log"))?;
        let portion = |from| {
            read(
                &open(&layout, "proxy")?,
                &ReadLog {
                    name: String::new(),
                    lines: 2,
                    rotation: 0,
                    from,
                },
            )
        };
        let path = layout.log_file("proxy");
        fs::write(&path, "a\nb\nc\n")?;
        assert_eq!(portion(None)?.text, "b\nc\n");
        let first = portion(Some(LogPosition::default()))?;
        fs::rename(&path, path.with_extension("log.1"))?;
        fs::write(&path, "d\n")?;
        let second = portion(Some(first.next))?;
        let third = portion(Some(second.next))?;
        let seen = [&first, &second, &third].map(|one| (one.text.as_str(), one.has_more));
        assert_eq!(seen, [("a\nb\n", true), ("c\n", true), ("d\n", false)]);
        Ok(fs::remove_dir_all(layout.directory())?)
    }
}
