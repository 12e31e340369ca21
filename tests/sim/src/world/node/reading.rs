//! Reads of a simulated node.

use node_core::reads::{carry_out, refusal};
use page_store::ReadError;
use segment::Read;
use units::{Epoch, SegmentId};
use wire_format::message::{Refusal, Request, Response};

use super::{ReplyTo, UPKEEP_CHANGES};
use crate::checker::Violation;
use crate::outcome::Promise;
use crate::tally::Fault;
use crate::world::World;
use crate::world::event::Event;
use crate::{Broken, reads};

impl World {
    /// A read is answered without waiting for the journal: permitted now, carried out a little later.
    pub(super) fn permit(&mut self, at: usize, from: &ReplyTo, request: &Request) {
        let Some(id) = request.segment() else {
            return;
        };
        let permitted = match self.nodes[at].segments.get_mut(&id) {
            Some(segment) => reads::permit(segment, request, self.broken),
            None => Err(Refusal::UnknownSegment { segment: id }),
        };
        match permitted {
            Ok(read) => {
                let event = Event::Read {
                    node: at,
                    boot: self.nodes[at].boot,
                    segment: id,
                    to: from.clone(),
                    read: Box::new(read),
                };
                let slow = self.now() < self.nodes[at].slow_until;
                let pause = if slow || self.random.chance(100) {
                    self.random.millis(1, 150)
                } else {
                    self.random.micros(1, 500)
                };
                self.schedule(self.now() + pause, event);
            }
            Err(refusal) => self.answer(at, from.clone(), Response::Refused(refusal)),
        }
    }

    pub(crate) fn read(&mut self, at: usize, id: SegmentId, to: ReplyTo, read: Read) -> Result<(), Violation> {
        let is_sharing = matches!(read, Read::Layers { .. });
        if is_sharing && self.strikes(Fault::CrashInUpkeep, 30) {
            self.nodes[at].disk.stop_after(self.random.below(UPKEEP_CHANGES));
        }
        if self.broken == Some(Broken::BelowTheFloor)
            && let Some(segment) = self.nodes[at].segments.get(&id)
        {
            reads::hide_floor(self.nodes[at].disk.store(), id, segment, &read);
        }
        let outcome = carry_out(self.nodes[at].disk.store(), id, read);
        if is_sharing && self.nodes[at].disk.stopped() {
            self.crash_here(at, Fault::CrashInUpkeep);
            return Ok(());
        }
        let response = match outcome {
            Ok(response) => response,
            // It writes, and the heir may be gone.
            Err(error) if is_sharing => Response::Refused(refusal(error, Epoch::ZERO)),
            Err(error @ ReadError::Key(_)) => Response::Refused(refusal(error, Epoch::ZERO)),
            Err(ReadError::NoFlush(_)) => return Ok(()),
            Err(error @ ReadError::Materialized { .. }) => {
                let epoch = self.nodes[at].segments[&id].epoch();
                Response::Refused(refusal(error, epoch))
            }
            Err(_) if !self.nodes[at].has(id) => Response::Refused(Refusal::UnknownSegment { segment: id }),
            Err(error) if self.is_lost(at, id) => Response::Refused(Refusal::Damaged {
                what: error.to_string(),
            }),
            Err(error) => {
                let what = format!("storage-{} lost nothing and permitted a read, but: {error}", at + 1);
                return Err(Promise::PagesAreExact.broken(what));
            }
        };
        self.answer(at, to, response);
        Ok(())
    }
}
