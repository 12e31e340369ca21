//! `borealis version`.

use std::process::ExitCode;

use anyhow::Result;
use control_api::hosts::GetVersions;

use crate::session::Session;

pub const HELP: &str = "\
`borealis up` upgrades a data directory of an earlier release, from format 2 on, and refuses one of a later release.";

pub fn run(session: &Session) -> Result<ExitCode> {
    session.run(GetVersions, |versions| {
        println!("borealis {}", versions.version);
        println!("directory format {}", versions.directory_format);
        println!("metadata store format {}", versions.metadata_store_format);
        println!("archive format {}", versions.archive_format);
        println!("storage protocol {}", versions.storage_protocol);
    })
}
