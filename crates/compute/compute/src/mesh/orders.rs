//! Records what operators and other regions ask for. The epochs then follow the record.

use std::fmt::Display;
use std::time::Duration;

use global_state::peer::{Answer, Question};
use global_state::protocol::Order;
use global_state::report::State;
use global_state::switchover::{check_target, executor};
use global_state::{Intent, Record, Refusal};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{Answered, Mesh, SettingsCheck};
use crate::ended::Ended;
use crate::metrics::GLOBAL_SWITCHOVERS_CANCELLED;
use crate::status::Quorum;

const ORDER_TIMEOUT: Duration = Duration::from_secs(20);
const STARTING_POINT_TIMEOUT: Duration = Duration::from_secs(5);

impl Mesh {
    /// Carries an order out, or forwards it to the region that has to.
    pub(super) async fn route(&self, order: Order) -> Result<(), Refusal> {
        let other = self
            .record()
            .and_then(|record| Some(executor(&record, &order).to_owned()).filter(|region| *region != record.region));
        match other {
            Some(region) => self
                .call(&region, Question::Order(order), ORDER_TIMEOUT)
                .await
                .map(drop),
            None => self.carry_out(&order).await,
        }
    }

    pub(super) async fn answer(&self, question: Question) -> Answered {
        match question {
            Question::Ping => Ok(Answer::Done),
            Question::Readiness => self.check_readiness().await,
            Question::Order(order) => self.carry_out(&order).await.map(|()| Answer::Done),
            Question::StartingPoint => {
                let (term, writer) = (self.term(), self.known.borrow().starting_points.clone());
                let writer = writer.ok_or_else(|| self.not_ready("it has no writer"))?;
                let point = async { timeout(STARTING_POINT_TIMEOUT, writer.next()).await? };
                let point = point.await.map_err(|error| self.not_ready(error))?;
                Ok(Answer::StartingPoint {
                    term,
                    at: point.at,
                    state: point.state.into(),
                })
            }
        }
    }

    pub(crate) async fn carry_out(&self, order: &Order) -> Result<(), Refusal> {
        self.check(order).await?;
        let applied = self
            .update(None, |record| {
                record.as_mut().map_or(Ok(false), |record| apply(record, order))
            })
            .await;
        if applied.map_err(|error| self.not_ready(error))?? {
            tracing::info!(?order, "global.order");
            match order {
                Order::Switchover(_) => self.crash_point("switchover-requested"),
                Order::Failover(_) => self.crash_point("failover-requested"),
                Order::CancelSwitchover => GLOBAL_SWITCHOVERS_CANCELLED.increment(),
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn take_settings_checks(&self) -> Vec<SettingsCheck> {
        std::mem::take(&mut self.known.borrow_mut().settings_checks)
    }

    /// A region that does not stream is refused as a target because of the update that precedes this answer.
    async fn check_readiness(&self) -> Answered {
        self.refresh().await.map_err(|error| self.not_ready(error))?;
        if self.known.borrow().report.state != State::Streaming {
            return Ok(Answer::Done);
        }
        if self.status.borrow().quorum.write != Quorum::Ok {
            return Err(self.not_ready("its volume has no write quorum"));
        }
        let (sender, checked) = oneshot::channel();
        self.known.borrow_mut().settings_checks.push(sender);
        match checked.await {
            Ok(Ok(())) => Ok(Answer::Done),
            Ok(Err(Ended::Refused(why) | Ended::Broken(why))) => {
                Err(self.not_ready(format!("its server would not start: {why}")))
            }
            _ => Err(self.not_ready("its receiver restarts")),
        }
    }

    /// The preconditions that the record does not know about. An order that changes nothing has none.
    async fn check(&self, order: &Order) -> Result<(), Refusal> {
        let Some(mut record) = self.record().map(|record| record.clone()) else {
            return Ok(());
        };
        if !apply(&mut record, order)? {
            return Ok(());
        }
        match order {
            Order::Switchover(to) => {
                self.call(to, Question::Readiness, ORDER_TIMEOUT / 2).await?;
                self.view().map_or(Ok(()), |view| check_target(&view, to))
            }
            Order::Failover(_) => {
                let stored = self.control.read().await.map_err(|error| self.not_ready(error))?;
                stored
                    .descriptor
                    .map(drop)
                    .ok_or_else(|| self.not_ready("it has no volume until it has been seeded"))
            }
            Order::Remove(_) => match self.report_of(record.shared.primary()).map(|primary| primary.state) {
                Some(State::HandingOver) => Err(Refusal::Busy),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    fn not_ready(&self, reason: impl Display) -> Refusal {
        Refusal::NotReady {
            region: self.record().map(|record| record.region.clone()).unwrap_or_default(),
            reason: reason.to_string(),
        }
    }
}

/// Returns whether the order has changed the record.
fn apply(record: &mut Record, order: &Order) -> Result<bool, Refusal> {
    let before = record.clone();
    match order {
        Order::Switchover(to) => record.request(Intent::Switchover(to.clone()))?,
        Order::CancelSwitchover => return Ok(record.cancel_switchover()),
        Order::Failover(region) if *region == record.region => record.request(Intent::Failover)?,
        Order::Failover(region) => return Err(Refusal::UnknownRegion(region.clone())),
        Order::Remove(region) => record.remove(region)?,
        Order::SetRpo(rpo_ms) => record.configure(|settings| settings.rpo_ms = *rpo_ms)?,
        Order::Rename(name) => record.configure(|settings| settings.name.clone_from(name))?,
        Order::SetDeletionProtection(is_on) => {
            record.configure(|settings| settings.has_deletion_protection = *is_on)?
        }
    }
    Ok(*record != before)
}
