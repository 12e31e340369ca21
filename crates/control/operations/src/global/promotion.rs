//! Switchover and failover. The regions complete both on their own; the operation requests one and waits.

use std::time::{Duration, Instant};

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::global::{CancelSwitchover, FailOverToRegion, GlobalDatabase, NewPrimary, SwitchOverToRegion};
use control_api::time::shown;
use control_api::{Plan, fail, require};
use daemon_clients::wait::Wait;
use global_state::Refusal;
use global_state::protocol::Order;
use global_state::report::{State, View};
use units::Lsn;

use super::description::{describe, position};
use super::instance::{self, explain};
use super::standing::{Promotion, Standing, report};
use crate::context::{Change, Context};

/// Limits the whole wait, which a flapping link would otherwise keep extending.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(300);

impl Change for SwitchOverToRegion {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let view = check_switchover(&context.layout()?, &self.region)?;
        let (from, to) = (view.record.shared.primary(), &self.region);
        if from == to {
            return Ok(waiting_plan(to));
        }
        let consequence = "No commit is lost. Writes pause, and transactions that do not end in time are rolled back.";
        Ok(Plan::new(format!("switch the primary region from {from} to {to}")).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<NewPrimary> {
        let layout = context.layout()?;
        let promotion = Promotion {
            before: &check_switchover(&layout, &self.region)?,
            to: &self.region,
            is_failover: false,
        };
        promote(&layout, &promotion, Order::Switchover(self.region.clone()))
    }
}

impl Change for CancelSwitchover {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        instance::view(&context.layout()?)?;
        Ok(Plan::new(
            "cancel the pending switchover, unless it has reached its commit point",
        ))
    }

    fn apply(self, context: &Context<'_>) -> Result<GlobalDatabase> {
        let layout = context.layout()?;
        let before = instance::view(&layout)?;
        let reply = instance::order(&layout, Order::CancelSwitchover)?;
        let after = instance::view(&layout)?;
        let (from, primary) = (before.record.shared.primary(), after.record.shared.primary());
        require!(from == primary, InvalidState, "the switchover has passed its commit point, and {primary} is the primary";
            "`borealis global switchover {from}` switches back");
        if let Err(Refusal::Unreachable(_)) = reply {
            fail!(Unavailable, "only the primary region can cancel a switchover, and {primary} is unreachable";
                "a switchover to {primary} is already committed; one from {primary} is cancelled there automatically if it makes no progress");
        }
        reply.map_err(explain)?;
        Ok(describe(&layout, &after))
    }
}

impl Change for FailOverToRegion {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let view = check_failover(&context.layout()?, self)?;
        let (from, to) = (view.record.shared.primary(), &self.region);
        let Some(target) = report(&view, to).filter(|_| from != to) else {
            return Ok(waiting_plan(to));
        };
        let missing = match position(target.durable, target.written_at_us) {
            (Some(lsn), Some(time)) => format!("after {lsn} ({})", shown(time.0)),
            _ => format!("that {to} has not received"),
        };
        let mut consequence = format!("Commits {missing} may be lost. If {from} returns, it keeps them in a clone.");
        consequence.extend(
            failover_warnings(&view, to)
                .iter()
                .map(|warning| format!("\nWarning: {warning}.")),
        );
        Ok(Plan::new(format!("fail over from {from} to {to}")).with_consequence(consequence))
    }

    fn apply(self, context: &Context<'_>) -> Result<NewPrimary> {
        let layout = context.layout()?;
        let promotion = Promotion {
            before: &check_failover(&layout, &self)?,
            to: &self.region,
            is_failover: true,
        };
        context.warn_all(failover_warnings(promotion.before, &self.region));
        promote(&layout, &promotion, Order::Failover(self.region.clone()))
    }
}

fn waiting_plan(primary: &str) -> Plan {
    Plan::new(format!(
        "wait for the writer of {primary}, which is already the primary region"
    ))
}

/// The view, once a member has had the time to connect, and the primary too if it is needed.
fn view_of(layout: &Layout, to: &str, needs_primary: bool) -> Result<View> {
    let view = instance::view_when(layout, |view| {
        let (shared, is_reachable) = (&view.record.shared, |region: &str| report(view, region).is_some());
        !shared.has_region(to) || (is_reachable(to) && (!needs_primary || is_reachable(shared.primary())))
    })?;
    match view.record.shared.has_region(to) {
        true => Ok(view),
        false => Err(explain(Refusal::UnknownRegion(to.to_owned())).into()),
    }
}

fn check_switchover(layout: &Layout, to: &str) -> Result<View> {
    let view = view_of(layout, to, true)?;
    let from = view.record.shared.primary();
    // A repeated request waits for the earlier one.
    if from != to && view.record.intent.is_none() {
        require!(report(&view, to).is_some(), Unavailable, "the region {to} is unreachable, so {from} remains the primary";
            "a switchover needs both regions; check the link and `borealis status` in {to}");
        require!(report(&view, from).is_some(), Unavailable, "the primary region, {from}, is unreachable";
            "a switchover needs both regions; if {from} is lost, run `borealis global failover {to} --allow-data-loss`");
    }
    Ok(view)
}

fn check_failover(layout: &Layout, request: &FailOverToRegion) -> Result<View> {
    let to = &request.region;
    require!(request.allow_data_loss, InvalidArgument, "a failover loses the commits that {to} has not received";
        "`borealis global switchover {to}` loses nothing; if the primary region is lost, add --allow-data-loss");
    let view = view_of(layout, to, false)?;
    require!(report(&view, to).is_some(), Unavailable, "the region {to} is unreachable"; "run the command on a host of {to}");
    Ok(view)
}

/// The choices that would lose fewer commits, and what would keep the new writer from committing.
fn failover_warnings(view: &View, to: &str) -> Vec<String> {
    let from = view.record.shared.primary();
    let Some(target) = report(view, to).filter(|_| from != to) else {
        return Vec::new();
    };
    if report(view, from).is_some_and(|primary| primary.state == State::Writing && !primary.is_stalled) {
        return vec![format!(
            "the primary region, {from}, is reachable and writing, so a switchover would lose no commit"
        )];
    }
    let warning = |region: &String| {
        let other = report(view, region).filter(|other| other.term == target.term && target.durable != Lsn::ZERO)?;
        let ahead = other.durable.bytes_since(target.durable).filter(|bytes| 0 < bytes.0)?;
        Some(format!(
            "{region} has {ahead} more of the log than {to}, so a failover to {region} would lose less"
        ))
    };
    let others = || {
        view.regions
            .keys()
            .filter(|region| ![from, to].contains(&region.as_str()))
    };
    let mut warnings = Vec::from_iter(others().filter_map(warning));
    if view.record.shared.settings.rpo_ms.is_some() && others().all(|region| report(view, region).is_none()) {
        warnings.push(
            "an RPO is set and no other secondary is reachable, so commits will wait until `borealis global rpo off`"
                .to_owned(),
        );
    }
    warnings
}

fn promote(layout: &Layout, promotion: &Promotion<'_>, order: Order) -> Result<NewPrimary> {
    let wait = Wait::up_to(PROMOTION_TIMEOUT);
    let previous = Some(promotion.before.record.shared.primary()).filter(|from| *from != promotion.to);
    if previous.is_some() {
        instance::order(layout, order)?.map_err(explain)?;
    }
    let (mut standing, mut since) = (Standing::Pending, Instant::now());
    let mut term = promotion.before.record.shared.history.current().clone();
    while since.elapsed() < standing.timeout() && wait.pause() {
        let view = match instance::observe(layout) {
            Ok(Some(view)) => view,
            // While the instance restarts, the record still shows whether the commit point is passed.
            _ => instance::stored_view(instance::record(layout)?.ok_or_else(|| instance::standalone(layout))?),
        };
        let next = promotion.standing(&view);
        if next != standing {
            (standing, since) = (next, Instant::now());
        }
        term.clone_from(view.record.shared.history.current());
    }
    promotion.conclude(standing)?;
    let (lsn, time) = position(term.start, term.start_written_at_us);
    Ok(NewPrimary {
        primary: term.primary,
        previous: previous.map(str::to_owned),
        lsn,
        time,
        duration_ms: wait.elapsed().as_millis().try_into()?,
    })
}
