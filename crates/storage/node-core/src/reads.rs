//! Reads: what a segment permits, from the store, without waiting for the journal.

use page_store::{PageStore, PassPart, ReadError};
use segment::{PartId, Read, Taken};
use units::{Epoch, Lsn, Position, SegmentId};
use wire_format::message::{Refusal, Request, Response, VersionCursor, Versions};

/// Bytes of batches in one answer, whatever was asked for: with one long batch more it still fits into a frame.
const BATCHES_BYTES_MAX: u32 = 8 << 20;

/// Whether a request is a read.
pub fn is_read(request: &Request) -> bool {
    matches!(
        request,
        Request::FetchBatches { .. }
            | Request::FetchVersions { .. }
            | Request::ReadPages { .. }
            | Request::ReadPageList { .. }
            | Request::ScanPages { .. }
            | Request::ScanCatalog { .. }
            | Request::ReadLog { .. }
            | Request::ShareLayers { .. }
            | Request::FetchHistory { .. }
            | Request::ExportHistory { .. }
            | Request::ReadFlushes { .. }
            | Request::FillSegment { .. }
            | Request::OutlineSegment { .. }
            | Request::ReadFlushHeader { .. }
    )
}

/// Reads what a segment permitted.
pub fn carry_out(store: &PageStore, id: SegmentId, read: Read) -> Result<Response, ReadError> {
    Ok(match read {
        Read::Pages {
            path,
            read_point,
            first,
            count,
        } => Response::Pages(store.read_pages(id, &path, read_point, first, count)?),
        Read::PageList {
            path,
            read_point,
            pages,
        } => Response::Pages(store.read_page_list(id, &path, read_point, &pages)?),
        Read::Catalog {
            path,
            read_point,
            after,
            entries_max,
        } => Response::Catalog(store.scan_catalog(id, &path, read_point, after.as_ref(), entries_max as usize)?),
        Read::FlushHeader { path, at } => {
            let header = store.flush_header(id, &path, at)?;
            Response::FlushHeader {
                end: header.end,
                previous: header.previous,
                boundary: header.boundary,
                written_at_us: header.written_at_us,
                marks: header.marks,
            }
        }
        Read::Versions(asked) => Response::Versions(store.versions(id, &asked)?),
        Read::Export(asked, label) => Response::Versions(store.export(id, &asked, label)?),
        Read::Log(asked) => Response::Log(store.log(id, &asked)?),
        Read::Layers { heir, floor } => share_layers(store, &[(id, heir, floor)]).remove(0)?,
        Read::Flushes(asked) => Response::Flushes(store.flushes(id, &asked)?),
        Read::Fill(from, versions) => store
            .take_archived(id, &from, &versions)
            .map(|()| Response::SegmentFilled)?,
        Read::Outline(outline) => store.take_outline(id, &outline).map(|()| Response::SegmentFilled)?,
        Read::Batches { positions, bytes_max } => {
            let bytes_max = bytes_max.min(BATCHES_BYTES_MAX);
            Response::Batches(store.read_batches(id, &positions, bytes_max as usize)?)
        }
    })
}

/// Carries out several [`Read::Layers`] at once, each given as its segment, its heir and its floor.
pub fn share_layers(store: &PageStore, shares: &[(SegmentId, SegmentId, Lsn)]) -> Vec<Result<Response, ReadError>> {
    let pairs: Vec<_> = shares.iter().map(|(source, heir, _)| (*source, *heir)).collect();
    let folded = store.share_layers(&pairs).into_iter().zip(shares);
    let answers = folded.map(|(folded, (.., floor))| {
        Ok(Response::LayersShared {
            floor: folded?.max(*floor),
        })
    });
    answers.collect()
}

/// What a read that failed is answered with, in the reign of `epoch`.
pub fn refusal(error: ReadError, epoch: Epoch) -> Refusal {
    match error {
        ReadError::UnknownSegment(segment) => Refusal::UnknownSegment { segment },
        ReadError::Materialized { read_point, through } => Refusal::BelowFloor {
            read_point,
            floor: Position::new(epoch, through),
        },
        ReadError::Collected(oldest) => Refusal::LogCollected {
            oldest: Position::new(epoch, oldest),
        },
        ReadError::Malformed(what) => Refusal::Malformed { what },
        ReadError::NotFetched { .. } => Refusal::NotFetched {
            what: error.to_string(),
        },
        ReadError::Key(missing) => Refusal::Stopped {
            what: missing.to_string(),
        },
        ReadError::Engine(error) => Refusal::Redo {
            what: error.to_string(),
        },
        other => Refusal::Damaged {
            what: other.to_string(),
        },
    }
}

/// Writes versions that a peer gave for a part of a pass, `from` on. `None`: they came twice.
pub fn take_versions(
    store: &PageStore,
    segment: SegmentId,
    part: PartId,
    from: VersionCursor,
    versions: &Versions,
) -> Result<Option<Taken>, ReadError> {
    let name = PassPart {
        pass: part.pass,
        part: part.part,
        parts: part.parts,
    };
    let is_written = store.take_versions(segment, name, &from, versions)?;
    Ok(is_written.then(|| Taken::Written {
        from,
        bytes: versions.content.len() as u64,
        versions: versions.without_content(),
    }))
}
