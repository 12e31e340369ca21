//! Restarts the instances that began before their cluster was encrypted, because a running server cannot encrypt its files.

use anyhow::Result;
use cluster_records::layout::{Cluster, Layout};
use compute::status::InstanceState;
use control_api::encryption::EncryptionPart;
use daemon_clients::agent_protocol::{self, AgentRequest};
use daemon_clients::probe;

/// A part for each of them. An instance that does not run replaces its files when it starts.
pub(super) fn parts(layout: &Layout) -> Result<Vec<EncryptionPart>> {
    let part = |name| EncryptionPart {
        name,
        waiting_for: Some("it is restarted to encrypt its local files".to_owned()),
        ..EncryptionPart::default()
    };
    Ok(survey(layout)?.0.into_iter().map(part).collect())
}

/// Restarts one of them, unless another instance is still starting.
pub fn restart_next(layout: &Layout) -> Result<()> {
    if let (unencrypted, false) = survey(layout)?
        && let Some(name) = unencrypted.into_iter().next()
    {
        agent_protocol::ask::<String>(layout, AgentRequest::Restart { name })?;
    }
    Ok(())
}

/// The instances with unencrypted files, beginning with the writer, and whether any other is starting.
fn survey(layout: &Layout) -> Result<(Vec<String>, bool)> {
    let cluster = Cluster::load(layout)?;
    let mut instances = Vec::from_iter(&cluster.instances);
    instances.sort_by_key(|instance| cluster.writer().is_none_or(|writer| writer.name != instance.name));
    let (mut unencrypted, mut is_starting) = (Vec::new(), false);
    for instance in instances {
        match probe::instance_status_blocking(layout, &instance.name) {
            Ok(status) if !status.encrypts_local_files => unencrypted.push(instance.name.clone()),
            Ok(status) => is_starting |= status.state == InstanceState::Starting && status.failure.is_none(),
            Err(_) => {}
        }
    }
    Ok((unencrypted, is_starting))
}
