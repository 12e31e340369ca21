//! Loads ONNX Runtime into this process.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use ort::LoadDynamicError;
use ort::environment::Environment;

use crate::catalog::{PINNED_RUNTIME, SUPPLIED_RUNTIME};
use crate::error::{Error, with_causes};

/// The library in a folder of models.
pub(crate) fn installed(models: &Path) -> Option<PathBuf> {
    let candidates = [SUPPLIED_RUNTIME, PINNED_RUNTIME].map(|name| models.join(name));
    candidates.into_iter().find(|library| library.exists())
}

/// The first call's outcome lasts for the life of the process, because `ort` must not be initialized again after a failure.
pub(crate) fn load(library: &Path) -> Result<Environment, Error> {
    static OUTCOME: OnceLock<Result<Environment, String>> = OnceLock::new();
    let outcome = OUTCOME.get_or_init(|| {
        let builder = ort::init_from(library).map_err(|error| match error {
            LoadDynamicError::Dlopen { error, .. } => with_causes(&error),
            other => other.to_string(),
        })?;
        builder.with_telemetry(false).build().map_err(|error| error.to_string())
    });
    outcome.clone().map_err(Error::Runtime)
}
