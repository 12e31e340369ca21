//! The scenarios that need only a cluster with the defaults, and inject no fault.

use anyhow::Result;
use harness::Cluster;

use super::{leaving, ordinary_sql, refusals};

#[test]
fn statements_get_the_answers_and_refusals_that_the_manual_describes() -> Result<()> {
    let cluster = Cluster::up("shared", &[])?;
    cluster.share_with(refusals::backups_of_files_are_refused)?;
    cluster.share_with(leaving::only_a_superuser_may_drop_all_buffers)?;
    cluster.share_with(ordinary_sql::errors_of_utility_statements_are_postgresqls_own)?;
    cluster.share_with(refusals::what_borealis_owns_cannot_be_set)
}
