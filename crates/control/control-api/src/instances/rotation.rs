//! Password rotation, with a grace period in which the previous password still works.

use serde::{Deserialize, Serialize};

use super::settings::check_password;
use crate::error::Error;
use crate::require;
use crate::time::Time;

const DAY_SECONDS: u64 = 86_400;
/// The longest grace period.
pub const GRACE_SECONDS_MAX: u64 = 30 * DAY_SECONDS;
/// The longest time between two scheduled rotations, as in Secrets Manager.
pub const ROTATION_INTERVAL_SECONDS_MAX: u64 = 1000 * DAY_SECONDS;
/// The previous passwords of one account that can be in their grace period.
pub const PREVIOUS_PASSWORDS_MAX: usize = 8;

/// Gives the administrator a new random password.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct RotatePassword {
    /// How long the previous password still works. The default is the schedule's grace period.
    pub grace_seconds: Option<u64>,
    /// Also rotates at this interval from now on, with this rotation's grace period.
    pub every_seconds: Option<u64>,
}

/// Shows when the administrator's password is rotated.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct GetPasswordSchedule;

/// Changes the schedule without rotating the password. An absent field keeps its value.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct SetPasswordSchedule {
    /// The time until the next rotation, and between later ones. Zero turns the schedule off.
    pub every_seconds: Option<u64>,
    /// The grace period of later rotations, including those of a managed master password.
    pub grace_seconds: Option<u64>,
}

/// When the administrator's password is rotated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PasswordSchedule {
    /// The administrator's name.
    pub user: String,
    /// The time between two rotations, if they are scheduled.
    pub every_seconds: Option<u64>,
    /// The grace period of a rotation that names no other.
    pub grace_seconds: u64,
    /// When the next rotation is due.
    pub next_rotation_at: Option<Time>,
    /// When the last one was completed.
    pub rotated_at: Option<Time>,
    /// When its grace period ends, unless it is over.
    pub grace_ends_at: Option<Time>,
    /// A rotation has begun, and is retried until it is complete.
    pub is_rotating: bool,
}

/// A completed rotation.
#[derive(Clone, Serialize, Deserialize)]
pub struct PasswordRotated {
    /// The cluster endpoint, with the new password.
    pub url: String,
    /// The schedule afterwards.
    #[serde(flatten)]
    pub schedule: PasswordSchedule,
}

/// One step in the rotation of a password that the caller stores. The caller publishes it between the two steps. Each can be repeated.
#[derive(Clone, Serialize, Deserialize)]
pub struct RotateMasterPassword {
    /// The account. If it is the administrator's, the stored password changes too.
    pub name: String,
    /// The new password, in ASCII.
    pub password: String,
    /// The step.
    pub step: RotationStep,
}

/// The steps of a rotation, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RotationStep {
    /// Every instance accepts the new password in addition to the current one.
    Stage,
    /// The new password becomes the current one, and the grace period begins.
    Commit,
}

impl RotateMasterPassword {
    /// Refuses a password that a client might normalize.
    pub fn check(&self) -> Result<(), Error> {
        require!(
            self.password.is_ascii(),
            InvalidArgument,
            "a rotated password consists of ASCII characters"
        );
        check_password(&self.password)
    }
}
