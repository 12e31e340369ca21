//! When the administrator's password is rotated, and the rotation that is under way.

use std::time::Duration;

use anyhow::Result;
use control_api::instances::{
    GRACE_SECONDS_MAX, PREVIOUS_PASSWORDS_MAX, PasswordSchedule, ROTATION_INTERVAL_SECONDS_MAX, RotatePassword,
    SetPasswordSchedule,
};
use control_api::require;
use control_api::time::Time;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

const DEFAULT_GRACE_SECONDS: u64 = 3600;

/// The content of `secrets/password-rotation.json`. It is not `Debug`, because it may hold a password.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    every_seconds: Option<u64>,
    grace_seconds: Option<u64>,
    grace_ends_at: Option<Time>,
    /// When the next rotation is due.
    pub next_rotation_at: Option<Time>,
    /// When the last one was completed.
    pub rotated_at: Option<Time>,
    /// The one that has begun.
    pub pending: Option<PendingRotation>,
}

/// A rotation that has begun.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingRotation {
    /// The new password.
    pub password: String,
    /// How long the previous one still works.
    pub grace_seconds: u64,
}

impl Schedule {
    /// The grace period of a rotation that names no other.
    pub fn grace_seconds(&self) -> u64 {
        self.grace_seconds.unwrap_or(DEFAULT_GRACE_SECONDS)
    }

    /// Whether a rotation has to be begun or completed.
    pub fn is_due(&self, now: Time) -> bool {
        self.pending.is_some() || self.next_rotation_at.is_some_and(|at| at <= now)
    }

    /// Applies a change, or refuses it. Repeating a change does not postpone the next rotation.
    pub fn change(&mut self, change: SetPasswordSchedule, now: Time) -> Result<()> {
        let grace = self.checked_grace(change.grace_seconds)?;
        let every = change
            .every_seconds
            .or(self.every_seconds)
            .filter(|seconds| 0 < *seconds);
        if let Some(every) = every {
            require!(
                every <= ROTATION_INTERVAL_SECONDS_MAX,
                InvalidArgument,
                "the interval is longer than {} days",
                ROTATION_INTERVAL_SECONDS_MAX / 86_400
            );
            require!(grace <= every * PREVIOUS_PASSWORDS_MAX as u64, InvalidArgument,
                "the grace period would span more than {PREVIOUS_PASSWORDS_MAX} rotations, and only that many previous passwords are kept";
                "choose a shorter --grace, or a longer --every");
        }
        if every != self.every_seconds {
            self.next_rotation_at = every.map(|seconds| after(now, seconds));
        }
        (self.every_seconds, self.grace_seconds) = (every, Some(grace));
        Ok(())
    }

    /// Begins a rotation to this password, or refuses the request.
    pub fn begin(&mut self, request: RotatePassword, password: String, now: Time) -> Result<()> {
        let RotatePassword {
            grace_seconds,
            every_seconds,
        } = request;
        if every_seconds.is_some() {
            self.change(
                SetPasswordSchedule {
                    every_seconds,
                    grace_seconds,
                },
                now,
            )?;
        }
        self.pending = Some(PendingRotation {
            password,
            grace_seconds: self.checked_grace(grace_seconds)?,
        });
        Ok(())
    }

    /// Ends the pending rotation. The interval counts from here, so a cluster that was stopped for long is rotated once.
    pub fn complete(&mut self, now: Time) {
        self.grace_ends_at = self.pending.take().map(|pending| after(now, pending.grace_seconds));
        self.rotated_at = Some(now);
        self.next_rotation_at = self.every_seconds.map(|seconds| after(now, seconds));
    }

    /// A reset cancels the pending rotation, and ends the grace period.
    pub fn note_reset(&mut self) {
        (self.pending, self.grace_ends_at) = (None, None);
    }

    /// The schedule without its password.
    pub fn describe(&self, user: String, now: Time) -> PasswordSchedule {
        PasswordSchedule {
            user,
            every_seconds: self.every_seconds,
            grace_seconds: self.grace_seconds(),
            next_rotation_at: self.next_rotation_at,
            rotated_at: self.rotated_at,
            grace_ends_at: self.grace_ends_at.filter(|end| now < *end),
            is_rotating: self.pending.is_some(),
        }
    }

    fn checked_grace(&self, given: Option<u64>) -> Result<u64> {
        let seconds = given.unwrap_or(self.grace_seconds());
        require!(
            seconds <= GRACE_SECONDS_MAX,
            InvalidArgument,
            "the grace period is longer than {} days",
            GRACE_SECONDS_MAX / 86_400
        );
        Ok(seconds)
    }
}

fn after(time: Time, seconds: u64) -> Time {
    Time(
        time.0
            .checked_add(Duration::from_secs(seconds))
            .unwrap_or(Timestamp::MAX),
    )
}
