//! The rotation of a master user's secret. RDS changes the database between these steps, each of which can be repeated.
//!
//! Invariant: a version has the label `AWSPENDING` from the beginning of its rotation to the end, so an interrupted one is found again.

use anyhow::Result;
use api_service::{Action, Call, Host, refuse};
use control_api::time::Time;
use serde_json::{Value, json};

use crate::config::ROTATION_RETRY_PAUSE;
use crate::credentials::{Credentials, current, parse, random_version, version_of};
use crate::rules::Rules;
use crate::secret::{CURRENT, PENDING, Secret};
use crate::storage;

pub(crate) const ACTIONS: &[Action] = &[Action::write("CancelRotateSecret", cancel, "SecretId")
    .differs("It turns the schedule off. A rotation that has begun is completed.")];

/// A master user's secret, as one read has found it.
pub struct ManagedSecret(Secret);

impl ManagedSecret {
    /// The secrets of all master users.
    pub fn list(host: &Host) -> Result<Vec<ManagedSecret>> {
        Ok(storage::list_managed(host)?.into_iter().map(ManagedSecret).collect())
    }

    /// The one with this name or ARN.
    pub fn get(host: &Host, id: &str) -> Result<ManagedSecret> {
        let secret = storage::get(host, id)?;
        if !secret.is_managed() {
            refuse!(
                "InvalidRequestException",
                "Only the secrets of master users can be rotated, because Borealis runs no Lambda functions."
            );
        }
        Ok(ManagedSecret(secret))
    }

    /// Its ARN.
    pub fn arn(&self) -> &str {
        &self.0.arn
    }

    /// The ID and the login of the version to which it is being rotated.
    pub fn pending(&self) -> Result<Option<(&str, Credentials)>> {
        let id = self.0.stages.get(PENDING);
        id.map(|id| Ok((id.as_str(), parse(self.0.version(Some(id), None)?)?)))
            .transpose()
    }

    /// Whether its schedule asks for a rotation, or a failed one is to be tried again.
    pub fn is_due(&self, now: Time) -> bool {
        let rotation = &self.0.rotation;
        match self.0.stages.contains_key(PENDING) {
            true => rotation
                .attempted_at
                .is_none_or(|at| at.0 + ROTATION_RETRY_PAUSE <= now.0),
            false => rotation.next_at.is_some_and(|at| at <= now),
        }
    }

    /// Records the rules and the new version of a `RotateSecret` request, and returns its response.
    pub fn request(&self, call: &Call<'_>) -> Result<Value> {
        let rules = call.input.structure("RotationRules").map(Rules::of).transpose()?;
        let version = random_version(call.input.text("ClientRequestToken"), current(&self.0)?.username)?;
        let is_immediate = call.input.flag("RotateImmediately") != Some(false);
        let secret = storage::change(call.host, self.arn(), &|secret| {
            let rotation = &mut secret.rotation;
            // Without new rules, the request turns the earlier ones on again.
            if rules.is_some() || rotation.next_at.is_none() {
                rotation.rules = rules.clone().or(rotation.rules.take());
                rotation.schedule(Time::now());
            }
            if !is_immediate && rotation.rules.is_none() {
                refuse!(
                    "InvalidParameterException",
                    "Give RotationRules, or rotate immediately."
                );
            }
            if !is_immediate || secret.version(Some(&version.id), None).is_ok() {
                return Ok(());
            }
            if secret.stages.contains_key(PENDING) {
                refuse!(
                    "InvalidRequestException",
                    "A previous rotation isn't complete. That rotation will be reattempted."
                );
            }
            secret.put(&version, &[PENDING])
        })?;
        Ok(json!({"ARN": secret.arn, "Name": secret.name, "VersionId": is_immediate.then_some(version.id)}))
    }

    /// Adds a pending version with a random password, unless there is one, and notes the attempt.
    pub fn begin(&self, host: &Host) -> Result<()> {
        self.change(host, &|secret| {
            secret.rotation.attempted_at = Some(Time::now());
            match secret.stages.contains_key(PENDING) {
                true => Ok(()),
                false => secret.put(&random_version(None, current(secret)?.username)?, &[PENDING]),
            }
        })
    }

    /// Makes the pending version the current one.
    pub fn publish(&self, host: &Host, version: &str) -> Result<()> {
        self.change(host, &|secret| {
            secret.version(Some(version), Some(PENDING))?;
            secret.move_stage(CURRENT, Some(version))
        })
    }

    /// Ends the rotation to this version, and schedules the next one.
    pub fn complete(&self, host: &Host, version: &str) -> Result<()> {
        self.change(host, &|secret| {
            secret.version(Some(version), Some(PENDING))?;
            let rotation = &mut secret.rotation;
            (rotation.rotated_at, rotation.attempted_at) = (Some(Time::now()), None);
            if rotation.next_at.is_some() {
                rotation.schedule(Time::now());
            }
            secret.move_stage(PENDING, None)
        })
    }

    /// Stores a password that was changed without the API, unless the secret has changed since it was read or is being rotated.
    pub fn follow(&self, host: &Host, password: String) -> Result<()> {
        let login = current(&self.0)?;
        if login.password == password || self.0.stages.contains_key(PENDING) {
            return Ok(());
        }
        let version = version_of(None, &Credentials { password, ..login })?;
        self.change(host, &|secret| match secret.stages == self.0.stages {
            true => secret.put(&version, &[]),
            false => Ok(()),
        })
    }

    fn change(&self, host: &Host, change: &dyn Fn(&mut Secret) -> Result<()>) -> Result<()> {
        storage::change(host, self.arn(), change).map(drop)
    }
}

fn cancel(call: &Call<'_>) -> Result<Value> {
    let secret = storage::change(call.host, call.input.required("SecretId")?, &|secret| {
        secret.rotation.next_at = None;
        secret.require_active()
    })?;
    Ok(json!({"ARN": secret.arn, "Name": secret.name, "VersionId": secret.stages.get(PENDING)}))
}
