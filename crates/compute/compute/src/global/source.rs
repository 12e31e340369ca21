//! The primary region's volume, as a secondary region reads it.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;

use global_state::peer::PublishedVolume;
use node_link::Caller;
use units::Epoch;
use volume::VolumeDescriptor;

use crate::mesh::Mesh;

/// What the holder of the primary's epoch has published. A receiver uses it only if `term` is that of its own volume.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) region: String,
    /// The term to which the volume's log belongs.
    pub(crate) term: Epoch,
    pub(crate) descriptor: VolumeDescriptor,
    /// Connects to that region's storage nodes.
    pub(crate) caller: Caller,
}

/// The source that the primary has published last. Each one is parsed once.
#[derive(Default)]
pub(super) struct LatestSource {
    published: RefCell<Option<Rc<PublishedVolume>>>,
    parsed: RefCell<Option<Rc<Source>>>,
}

impl LatestSource {
    /// `caller` is this instance in its own region.
    pub(super) fn get(&self, mesh: &Mesh, caller: &Caller) -> Option<Rc<Source>> {
        let (region, published) = mesh.primary_volume()?;
        let before = self.published.replace(Some(published.clone()));
        if !before.is_some_and(|before| Rc::ptr_eq(&before, &published)) {
            let source =
                parse(region, &published, mesh, caller).inspect_err(|error| tracing::error!(%error, "global.source"));
            self.parsed.replace(source.ok().map(Rc::new));
        }
        self.parsed.borrow().clone()
    }
}

fn parse(region: String, published: &PublishedVolume, mesh: &Mesh, caller: &Caller) -> io::Result<Source> {
    let hosts = published.hosts.clone();
    Ok(Source {
        term: published.term,
        descriptor: VolumeDescriptor::parse(&published.descriptor).map_err(io::Error::other)?,
        caller: caller.for_region(mesh.site()?.link(), &region, move |node| hosts.get(node).cloned()),
        region,
    })
}
