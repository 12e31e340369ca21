//! The readers of an engine that has none.

use std::cell::RefCell;
use std::convert::Infallible;
use std::marker::PhantomData;
use std::rc::Rc;

use units::Lsn;
use volume::{FlushParts, RecoveredVolume};
use wire_format::CatalogEntry;

use crate::catalog::Catalog;
use crate::database::{ReplayProgress, Standby};
use crate::ended::Ended;
use crate::log::{Records, Stretch};
use crate::pages::PageSource;
use crate::status::InstanceStatus;

/// No value has this type.
pub struct NoStandby<S>(Infallible, PhantomData<S>);

impl<S> Standby for NoStandby<S> {
    type Server = S;
    type Promotion = Infallible;

    fn changes(&self, _: &Records, _: &mut Catalog) -> Result<Vec<CatalogEntry>, Ended> {
        match self.0 {}
    }

    async fn replay(&self, _: Stretch) -> Result<(), Ended> {
        match self.0 {}
    }

    fn tick(&self, _: &mut InstanceStatus) -> Result<Lsn, Ended> {
        match self.0 {}
    }

    async fn progress(&self) -> ReplayProgress {
        match self.0 {}
    }

    fn awaited(&self) -> Lsn {
        match self.0 {}
    }

    fn has_sessions(&self) -> bool {
        match self.0 {}
    }

    fn reload(&self) -> Result<(), Ended> {
        match self.0 {}
    }

    fn first_flush(&self, _: &RecoveredVolume) -> Result<(Infallible, FlushParts), Ended> {
        match self.0 {}
    }

    async fn promote(&self, _: &Infallible, _: Rc<RefCell<Catalog>>, _: Rc<PageSource>) -> Result<(), Ended> {
        match self.0 {}
    }

    fn into_server(self, _: Infallible, _: Rc<RefCell<Catalog>>) -> S {
        match self.0 {}
    }

    async fn end(self) -> Result<(), Ended> {
        match self.0 {}
    }
}
