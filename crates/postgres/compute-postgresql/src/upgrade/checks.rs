//! Refuses an upgrade that `pg_upgrade` would carry out although the result would lack something or could not start.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;

use compute::catalog::Catalog;
use pg_wal::Major;

use crate::config::{InstanceConfig, Programs};
use crate::maintenance::session::Session;
use crate::settings_check::{self, Depth, SettingsError};
use crate::standalone::{Standalone, rows};
use crate::user_settings;

/// The first kind of state that the new version would not have, as a message with its hint.
const OBSTACLE: &str = r"
    SELECT format(E'%s: %s\nhint:  %s', what, left(names, 500), hint) FROM (VALUES
        ('there are prepared transactions', (SELECT string_agg(gid, ', ') FROM pg_prepared_xacts),
         'end them with COMMIT PREPARED or ROLLBACK PREPARED'),
        ('logical replication slots would be lost', (SELECT string_agg(slot_name, ', ') FROM pg_replication_slots WHERE slot_type = 'logical'),
         'let their consumers catch up, drop them with pg_drop_replication_slot, and create them again afterwards'),
        ('subscriptions would lose their progress', (SELECT string_agg(subname, ', ') FROM pg_subscription),
         'drop them, and create them again afterwards'),
        ('replication origins would lose their progress', (SELECT string_agg(roname, ', ') FROM pg_replication_origin),
         'note their positions, and drop them with pg_replication_origin_drop')
    ) AS obstacles (what, names, hint) WHERE names IS NOT NULL LIMIT 1";

/// The library provides the AWS extensions in every version.
const EXTENSIONS: &str =
    "SELECT extname FROM pg_extension WHERE extname NOT IN ('aws_commons', 'aws_lambda', 'aws_ml', 'aws_s3')";

/// The collations that a database uses, with the versions that the server's libraries have of them. `pg_upgrade` does not keep the
/// recorded versions of predefined collations, so the new server would not even warn.
const COLLATIONS: &str = "
    SELECT format('%s has version %s', name, version) FROM (
        SELECT 'the default collation', pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database()
        UNION ALL
        SELECT 'the collation ' || oid::regcollation, pg_collation_actual_version(oid) FROM pg_collation
        WHERE collprovider <> 'd' AND oid IN (
            SELECT attcollation FROM pg_attribute WHERE NOT attisdropped
            UNION SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass)
    ) AS used (name, version) WHERE version IS NOT NULL";

/// Fails if the running writer has state that an upgrade would lose.
pub fn check_server(config: &InstanceConfig) -> io::Result<()> {
    Session::open(config)?
        .query(OBSTACLE)?
        .pop()
        .map_or(Ok(()), |[why]| Err(io::Error::other(why)))
}

/// Fails unless this host can run another version with the cluster's settings. Returns the folder of its programs, and the libraries
/// that users preload.
pub fn check_settings(config: &InstanceConfig, major: Major) -> io::Result<(PathBuf, String)> {
    let finder = config
        .other_programs
        .as_ref()
        .ok_or_else(|| io::Error::other("no other version of PostgreSQL is known"))?;
    let (bin, scratch) = (
        finder.folder_of(major)?,
        config.instance_directory().join("upgrade-settings"),
    );
    let files = user_settings::read(&config.directory).map_err(io::Error::other)?;
    server_user::share_settings()?;
    match settings_check::check(
        Programs { major, bin: &bin },
        &config.directory,
        &files,
        &scratch,
        Depth::Syntax,
    ) {
        Ok(libraries) => Ok((bin, libraries)),
        Err(SettingsError::Refused(why)) => Err(io::Error::other(format!(
            "PostgreSQL {major} does not accept these settings:\n{why}\nhint:  remove or change them first"
        ))),
        Err(error) => Err(io::Error::other(error)),
    }
}

/// A slot may have been created since [`check_server`], and the old directory has none.
pub(super) fn require_no_slots(catalog: &Catalog) -> io::Result<()> {
    match catalog.blobs().keys().find_map(|name| name.strip_prefix("slot/")) {
        Some(name) => Err(io::Error::other(format!(
            "the logical replication slot {name} would be lost\nhint:  drop it first"
        ))),
        None => Ok(()),
    }
}

/// The rows of [`COLLATIONS`], for each database of the old version that has any.
pub(super) struct Collations(Vec<(OsString, Vec<Vec<u8>>)>);

/// Checks the old directory, given the extensions that are `available` in the new version.
pub(super) fn check_old(old: &Standalone<'_>, available: &[Vec<u8>], major: Major) -> io::Result<Collations> {
    let mut collations = Vec::new();
    // Empty rows separate the three results.
    let statements = [OBSTACLE, EXTENSIONS, COLLATIONS].map(rows).join(&rows("SELECT ''"));
    for database in old.databases()?.into_iter().filter(|name| name != "template0") {
        let found = old.run(&database, statements.as_bytes())?;
        let [obstacles, extensions, used] = Vec::from_iter(found.split(Vec::is_empty))[..] else {
            return Err(io::Error::other("PostgreSQL printed an unexpected row"));
        };
        if let Some(why) = obstacles.first() {
            return Err(io::Error::other(String::from_utf8_lossy(why)));
        }
        if let Some(missing) = absent(extensions, available) {
            return Err(io::Error::other(format!(
                "the database {} uses extensions that are not installed for PostgreSQL {major}: {missing}\n\
                 hint:  install them on every host, or drop them",
                database.display()
            )));
        }
        collations.extend((!used.is_empty()).then(|| (database, used.to_vec())));
    }
    Ok(Collations(collations))
}

impl Collations {
    /// Fails if the new version may sort differently, which would corrupt the indexes.
    pub(super) fn require_same(&self, new: &Standalone<'_>, major: Major) -> io::Result<()> {
        for (database, before) in &self.0 {
            let after = new.run(database, rows(COLLATIONS).as_bytes())?;
            if let Some(old) = absent(before, &after) {
                let (database, new) = (
                    database.display(),
                    absent(&after, before).unwrap_or("it has none".to_owned()),
                );
                return Err(io::Error::other(format!(
                    "in the database {database}, {old}, but with PostgreSQL {major} {new}, so indexes could be out of order\n\
                     hint:  install a build of PostgreSQL {major} that uses the same ICU and C library"
                )));
            }
        }
        Ok(())
    }
}

/// Lists the rows that `others` lacks.
fn absent(rows: &[Vec<u8>], others: &[Vec<u8>]) -> Option<String> {
    let absent = Vec::from_iter(
        rows.iter()
            .filter(|row| !others.contains(row))
            .map(|row| String::from_utf8_lossy(row)),
    );
    (!absent.is_empty()).then(|| absent.join(", "))
}
