//! SQL auditing with the server_audit plugin.

use std::collections::BTreeSet;

use anyhow::Result;
use compute_mariadb::programs::Programs;
use compute_mariadb::settings::AUDIT_PREFIX;
use control_api::audit::SqlClass;
use control_api::parameters::Parameters;
use control_api::require;

const PLUGIN: &str = "server_audit";
/// The parameters that Aurora has, without their prefix.
const MANAGED: [&str; 4] = ["logging", "events", "incl_users", "excl_users"];

pub(super) fn is_installed(programs: &Programs) -> bool {
    programs.plugin(PLUGIN).exists()
}

pub(super) fn require_installed(programs: &Programs) -> Result<()> {
    require!(is_installed(programs), Unsupported, "MariaDB's audit plugin is not installed ({} is missing)", programs.plugin(PLUGIN).display();
        "every host needs that file of the package mariadb-server; the manual's page on the audit log shows how to extract it");
    Ok(())
}

/// Why a parameter of the plugin cannot be managed.
pub(super) fn refusal(name: &str) -> Option<&'static str> {
    (!MANAGED.contains(&name.strip_prefix(AUDIT_PREFIX)?)).then_some("the plugin writes to the audit log of Borealis")
}

pub(super) fn parameters(classes: &BTreeSet<SqlClass>) -> Parameters {
    let events = classes.iter().map(|class| match class {
        SqlClass::Ddl => "QUERY_DDL",
        SqlClass::Role => "QUERY_DCL",
        SqlClass::Write => "QUERY_DML_NO_SELECT",
        SqlClass::Read => "QUERY_DML",
        SqlClass::All => "QUERY",
    });
    let mut parameters = Parameters::from([(
        format!("{AUDIT_PREFIX}logging"),
        u8::from(!classes.is_empty()).to_string(),
    )]);
    if !classes.is_empty() {
        parameters.insert(format!("{AUDIT_PREFIX}events"), Vec::from_iter(events).join(","));
    }
    parameters
}
