//! The settings of a global database: its RPO, its name and its deletion protection.

use anyhow::Result;
use control_api::global::{GlobalDatabase, ProtectGlobalDatabase, RPO_SECONDS_MAX, RenameGlobalDatabase, SetRpo};
use control_api::{Plan, require};
use global_state::Settings;
use global_state::protocol::Order;

use super::description::{describe, membership};
use super::instance::{self, explain};
use crate::context::{Change, Context};

/// As long as an identifier in RDS.
const NAME_BYTES_MAX: usize = 63;

impl Change for SetRpo {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let layout = context.layout()?;
        let database = describe(&layout, &instance::view(&layout)?);
        let Some(seconds) = self.seconds else {
            return Ok(Plan::new("turn off the RPO"));
        };
        require!(
            (1..=RPO_SECONDS_MAX).contains(&seconds),
            InvalidArgument,
            "the RPO is between 1 and {RPO_SECONDS_MAX} seconds"
        );
        let plan = Plan::new(format!(
            "make commits wait while every secondary region is more than {seconds} s behind"
        ));
        Ok(match database.regions.as_slice() {
            [_, only] => plan.with_consequence(format!(
                "{} is the only secondary region, so its outage stops all commits.",
                only.name
            )),
            _ => plan,
        })
    }

    fn apply(self, context: &Context<'_>) -> Result<GlobalDatabase> {
        self.plan(context)?;
        let rpo_ms = self.seconds.map(|seconds| seconds * 1000);
        configure(context, Order::SetRpo(rpo_ms), |settings| settings.rpo_ms == rpo_ms)
    }
}

impl Change for RenameGlobalDatabase {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (layout, name) = (context.layout()?, &self.name);
        let present = instance::view(&layout)?.record.shared.settings.name;
        if present != *name {
            check_name(context, name)?;
        }
        Ok(Plan::new(format!("rename the global database {present} to {name}")))
    }

    fn apply(self, context: &Context<'_>) -> Result<GlobalDatabase> {
        self.plan(context)?;
        configure(context, Order::Rename(self.name.clone()), |settings| {
            settings.name == self.name
        })
    }
}

impl Change for ProtectGlobalDatabase {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let name = instance::view(&context.layout()?)?.record.shared.settings.name;
        let state = if self.is_enabled { "on" } else { "off" };
        Ok(Plan::new(format!(
            "turn {state} the deletion protection of the global database {name}"
        )))
    }

    fn apply(self, context: &Context<'_>) -> Result<GlobalDatabase> {
        self.plan(context)?;
        let order = Order::SetDeletionProtection(self.is_enabled);
        configure(context, order, |settings| {
            settings.has_deletion_protection == self.is_enabled
        })
    }
}

/// Fails unless another global database of this region can have this name.
pub(crate) fn check_name(context: &Context<'_>, name: &str) -> Result<()> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "-_".contains(letter);
    require!(name.chars().all(is_plain) && (1..=NAME_BYTES_MAX).contains(&name.len()),
        InvalidArgument, "{name:?} is not a valid name for a global database";
        "use up to {NAME_BYTES_MAX} bytes of letters, digits, `-` and `_`");
    for (layout, _) in context.home.clusters()? {
        require!(membership(&layout)?.is_none_or(|other| other.name != name), AlreadyExists,
            "the global database {name} already exists"; "`borealis cluster list` shows its cluster");
    }
    Ok(())
}

/// The primary records the order. A secondary's result waits until the new settings have arrived.
fn configure(context: &Context<'_>, order: Order, has_arrived: impl Fn(&Settings) -> bool) -> Result<GlobalDatabase> {
    let layout = context.layout()?;
    instance::order(&layout, order)?.map_err(explain)?;
    let view = instance::view_when(&layout, |view| has_arrived(&view.record.shared.settings))?;
    Ok(describe(&layout, &view))
}
