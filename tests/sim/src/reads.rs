//! What a simulated node reads from its store, with the injected bugs that are planted around that.

use node_core::reads::take_versions;
use page_store::{Horizon, PageStore};
use segment::{PartId, Read, Segment, Taken};
use timeline::Path;
use units::{Position, SegmentId};
use wire_format::message::{Refusal, Request, Response, VersionCursor};

use crate::Broken;

/// The read behind a request, if the segment permits it, or if it would in a broken variant.
pub(crate) fn permit(segment: &Segment, request: &Request, broken: Option<Broken>) -> Result<Read, Refusal> {
    match (broken, request) {
        (Some(Broken::NeededIgnored), Request::ReadPages { .. }) => {
            let mut request = request.clone();
            if let Request::ReadPages { needed, .. } = &mut request {
                *needed = Position::ZERO;
            }
            segment.permit(&request)
        }
        (Some(Broken::ReadsOverHoles), Request::ReadPages { read_point: asked, .. }) => {
            let mut read = segment.permit(request)?;
            if let Read::Pages { read_point, .. } = &mut read {
                *read_point = *asked;
            }
            Ok(read)
        }
        (Some(Broken::AsleepButServes), Request::ReadPages { .. }) => {
            let mut request = request.clone();
            let installed = segment.horizon().path.epoch();
            if let Request::ReadPages { epoch, needed, .. } = &mut request {
                *epoch = installed;
                needed.epoch = installed;
            }
            segment.permit(&request)
        }
        (Some(Broken::LeftTimelineRead), Request::ReadPages { .. }) => {
            let mut read = segment.permit(request)?;
            if let Read::Pages { path, .. } = &mut read
                && let [left @ .., _] = path.branches()
                && let Ok(left) = Path::new(left.to_vec())
            {
                *path = left;
            }
            Ok(read)
        }
        (Some(Broken::BelowTheFloor), Request::ReadPages { read_point, .. }) => {
            let mut request = request.clone();
            if let Request::ReadPages { read_point, .. } = &mut request {
                *read_point = segment.horizon().floor.lsn.max(*read_point);
            }
            let mut read = segment.permit(&request)?;
            if let Read::Pages { read_point: at, .. } = &mut read {
                *at = *read_point.min(at);
            }
            Ok(read)
        }
        _ => segment.permit(request),
    }
}

/// The store guards the floor a second time. For a read below it, the store forgets the floor until the next tick.
pub(crate) fn hide_floor(store: &PageStore, id: SegmentId, segment: &Segment, read: &Read) {
    let known = segment.horizon();
    if matches!(read, Read::Pages { read_point, .. } if *read_point < known.floor.lsn) {
        let horizon = Horizon {
            path: known.path,
            durable: known.durable,
            floor: Position::ZERO,
            recycle_through: Position::ZERO,
            discarded: known.discarded,
        };
        store.set_horizon(id, horizon);
    }
}

/// Writes the versions that a peer gave. `None`: they came twice.
pub(crate) fn take(
    store: &PageStore,
    id: SegmentId,
    part: PartId,
    from: VersionCursor,
    response: Option<Response>,
    broken: Option<Broken>,
) -> Option<Taken> {
    let mut versions = match response {
        Some(Response::Versions(versions)) => versions,
        Some(Response::Refused(refusal)) => return Some(Taken::Refused(refusal)),
        _ => return Some(Taken::Nothing),
    };
    if broken == Some(Broken::CopyLeavesOut) {
        versions = versions.without_content();
    }
    take_versions(store, id, part, from, &versions).unwrap_or(Some(Taken::Failed))
}
