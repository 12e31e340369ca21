//! Begins a rotation of the hosts' certificate authority, and follows the agents as they complete it.

use std::time::Duration;

use anyhow::Result;
use cluster_records::authority::{self, Phase};
use cluster_records::hosts;
use control_api::membership::{AuthorityRotated, RotateAuthority};
use control_api::{Plan, require};
use daemon_clients::daemon;
use daemon_clients::wait::Wait;

use crate::context::{Change, Context};

/// How long the operation waits for the hosts to install one phase. The rotation continues after that.
const PHASE_TIMEOUT: Duration = Duration::from_secs(60);

impl Change for RotateAuthority {
    fn plan(&self, context: &Context<'_>) -> Result<Plan> {
        let (record, _) = authority::read(&context.home.store()?)?;
        daemon::list(context.home)?;
        Ok(Plan::new(match record.is_rotating() {
            true => "wait for the rotation that is in progress",
            false => "replace the hosts' certificate authority and all their certificates",
        }))
    }

    fn apply(self, context: &Context<'_>) -> Result<AuthorityRotated> {
        self.plan(context)?;
        let store = context.home.store()?;
        authority::begin_rotation(&store)?;
        let (mut reported, mut wait) = (None, Wait::up_to(PHASE_TIMEOUT).with_costly_probes());
        loop {
            let (record, _) = authority::read(&store)?;
            let step = match record.phase {
                Phase::Trusting(_) => "distributing the new certificate authority",
                Phase::Reissuing(_) => "replacing the certificates",
                Phase::Retiring => "removing the old certificate authority",
                Phase::Stable => {
                    let fingerprint = record.signer.fingerprint()?;
                    let hosts = hosts::read_members(&store)?.into_keys().collect();
                    return Ok(AuthorityRotated { fingerprint, hosts });
                }
            };
            if reported != Some(step) {
                context.step(step);
                reported = Some(step);
                wait.note_progress();
            }
            let awaited = Vec::from_iter(&authority::participants(&store)? - &record.confirmed);
            require!(wait.pause(), Timeout, "the rotation is waiting for {}", awaited.join(", ");
                "it continues by itself when they are running again or have been removed");
        }
    }
}
