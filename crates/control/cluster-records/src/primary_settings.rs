//! What a secondary cluster of a global database takes over from the primary. It includes secrets, so nothing here is `Debug`.

use std::collections::BTreeMap;

use control_api::engine::EngineName;
use control_api::scaling::CapacityRange;
use serde::{Deserialize, Serialize};
use volume::SegmentKinds;

use crate::engine_name::Series;

/// The files in the `secrets` folder that describe the administrator, by their names.
pub type Credentials = BTreeMap<String, String>;

/// The settings with which a secondary begins.
#[derive(Clone, Serialize, Deserialize)]
pub struct PrimarySettings {
    /// What the global database runs.
    pub engine: EngineName,
    /// See [`Series::stored`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub major: Option<Series>,
    /// The engine's settings files, in the form that backups have.
    pub files: Vec<(String, Vec<u8>)>,
    /// The administrator's name, password and rotation schedule.
    pub credentials: Credentials,
    /// Who may connect.
    #[serde(default)]
    pub restrictions: crate::restrictions::Restrictions,
    /// The range of serverless instances.
    pub capacity: Option<CapacityRange>,
    /// The size of a protection group.
    pub group_bytes: Option<u64>,
    /// The size of a stripe.
    pub stripe_bytes: Option<u64>,
    /// The kinds of segments in a protection group.
    pub segments: SegmentKinds,
}
