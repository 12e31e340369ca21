//! Keeps a cluster's major version equal to that of its volume, which an upgrade or its rollback has replaced.

use anyhow::{Context, Result};
use cluster_records::engine_name::Series;
use control_api::clusters::Event;
use control_api::error;
use daemon_clients::probe::descriptor;

use super::state::Shared;

/// An instance asks for this when it finds a volume of another version.
pub(super) async fn follow(agent: &Shared) -> Result<()> {
    let control = agent.borrow().layout.control();
    let id = descriptor(&control).await?.context("the cluster has no volume")?.engine;
    let agent = &mut *agent.borrow_mut();
    let series = Series::of_id(&id).filter(|series| series.engine() == agent.cluster.engine);
    let series = series.context(error!(
        Unsupported,
        "the volume has the log of {id}, which this cluster cannot run"
    ))?;
    let previous = agent.change(|cluster| Ok(std::mem::replace(&mut cluster.major, series.stored())))?;
    let previous = Series::new(series.engine(), previous);
    if previous != series {
        let kind = if previous < series {
            "engine-upgraded"
        } else {
            "engine-upgrade-rolled-back"
        };
        let message = format!("the cluster runs {series} in place of version {}", previous.version());
        agent
            .unrecorded
            .push_back(Event::now(agent.layout.name(), kind, message));
    }
    Ok(())
}
