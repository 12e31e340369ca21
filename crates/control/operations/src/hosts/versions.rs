//! The versions of this build.

use anyhow::Result;
use control_api::hosts::{GetVersions, Versions};

use crate::context::{Context, Query};

impl Query for GetVersions {
    fn run(self, _: &Context<'_>) -> Result<Versions> {
        Ok(Versions {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            directory_format: cluster_records::layout::FORMAT_VERSION.into(),
            metadata_store_format: metadata_store::FORMAT_VERSION,
            archive_format: archive::FORMAT_VERSION.into(),
            storage_protocol: wire_format::frame::PROTOCOL_VERSION.into(),
        })
    }
}
