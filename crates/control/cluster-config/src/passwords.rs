//! The files in a cluster's `secrets` folder that describe its administrator.

mod schedule;

use std::io::ErrorKind;

use anyhow::{Context, Result};
use cluster_records::layout::Layout;
use cluster_records::primary_settings::Credentials;
use control_api::error;
use control_api::instances::PREVIOUS_PASSWORDS_MAX;

use crate::setup::write_secret;
use crate::shared_files::{self, CREDENTIALS, PASSWORD_ROTATION};
pub use schedule::{PendingRotation, Schedule};

const _: () = {
    assert!(PREVIOUS_PASSWORDS_MAX == compute_postgresql::maintenance::rotation::PREVIOUS_PASSWORDS_MAX);
    assert!(PREVIOUS_PASSWORDS_MAX == compute_mariadb::maintenance::rotation::PREVIOUS_PASSWORDS_MAX);
};

/// The cluster's rotation schedule.
pub fn schedule(layout: &Layout) -> Result<Schedule> {
    let Some(text) = read(layout, PASSWORD_ROTATION)? else {
        return Ok(Schedule::default());
    };
    // The parser's message may quote a password.
    serde_json::from_str(&text).ok().with_context(|| {
        error!(Corruption, "{} cannot be decoded", layout.directory().join(PASSWORD_ROTATION).display();
            "delete it, and set the schedule again")
    })
}

/// Replaces one of the files durably. With several hosts the metadata store gets it first.
pub fn write(layout: &Layout, name: &str, line: &str) -> Result<()> {
    match layout.hosts_file().try_exists()? {
        true => shared_files::update(layout, name, |_| Ok(Some(format!("{line}\n").into_bytes()))),
        false => write_secret(&layout.directory().join(name), line),
    }
}

/// The files for the secondaries of a global database.
pub fn export(layout: &Layout) -> Result<Credentials> {
    let mut files = Credentials::new();
    for name in CREDENTIALS {
        files.extend(read(layout, name)?.map(|text| (name.to_owned(), text)));
    }
    Ok(files)
}

/// Makes a secondary's files equal to those that its primary has exported.
pub fn import(layout: &Layout, files: &Credentials) -> Result<()> {
    for name in CREDENTIALS {
        if read(layout, name)?.as_ref() != files.get(name) {
            shared_files::update(layout, name, |_| Ok(files.get(name).cloned().map(String::into_bytes)))?;
        }
    }
    Ok(())
}

fn read(layout: &Layout, name: &str) -> Result<Option<String>> {
    let path = layout.directory().join(name);
    match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        text => text.map(Some).with_context(|| format!("read {}", path.display())),
    }
}
