//! What the members of a global database cannot do.

use anyhow::Result;
use cluster_records::layout::Layout;
use control_api::{Error, error};
use daemon_clients::probe;
use global_state::Record;

use super::instance;
use crate::context::block_on;

/// Refuses a member. `restriction` continues the sentence "… is part of the global database NAME, and".
pub(crate) fn require_standalone(layout: &Layout, restriction: &str) -> Result<()> {
    member(layout)?.map_or(Ok(()), |record| Err(refusal(layout, &record, restriction).into()))
}

/// The same, except for a secondary that has no volume yet. The result is then a warning.
pub(crate) fn require_dispensable(layout: &Layout, restriction: &str) -> Result<Option<String>> {
    let Some(record) = member(layout)? else { return Ok(None) };
    if record.is_primary() || block_on(probe::descriptor(&layout.control()))?.is_some() {
        return Err(refusal(layout, &record, restriction).into());
    }
    let (region, primary) = (&record.region, record.shared.primary());
    Ok(Some(format!(
        "{primary} lists {region} as a secondary until `borealis global remove {region}` is run there"
    )))
}

fn member(layout: &Layout) -> Result<Option<Record>> {
    Ok(instance::record(layout)?.filter(|record| !record.is_removed()))
}

fn refusal(layout: &Layout, record: &Record, restriction: &str) -> Error {
    let (cluster, database) = (layout.name(), &record.shared.settings.name);
    let condition = if record.is_primary() {
        ", after its secondary regions"
    } else {
        ""
    };
    error!(InvalidState, "{cluster} is part of the global database {database}, and {restriction}";
        "`borealis global remove {} --cluster {cluster}` detaches it{condition}", record.region)
}
