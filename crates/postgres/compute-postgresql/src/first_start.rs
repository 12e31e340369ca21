//! PostgreSQL's first start after a backtrack, a clone or a restore.
//!
//! - A backtrack does not rewind the OID counter: sessions that stay connected and drivers cache the OIDs of roles, databases and types.
//! - Subscriptions are disabled. A publisher never sends a confirmed change again, so they would silently skip changes.

use std::fs;
use std::path::Path;

use compute::catalog::Catalog;
use compute::database::StartReport;
use compute::{Ended, broken};
use pg_datadir::blob::Blob;
use server_user::impersonate;
use volume::{FirstStart, ForkKind};
use wire_format::writer_epoch::{DISABLE_SUBSCRIPTIONS_FILE, DISABLED_SUBSCRIPTIONS_FILE};

/// The next OID of a server whose log says `logged`. The counter wraps around.
pub(crate) fn next_oid(logged: u32, first_start: Option<FirstStart>) -> u32 {
    let abandoned = first_start.and_then(|first_start| first_start.identifier_counter);
    abandoned
        .filter(|abandoned| 0 < abandoned.wrapping_sub(logged).cast_signed())
        .unwrap_or(logged)
}

/// What one start does with the subscriptions.
#[derive(Clone, Copy, Default)]
pub(crate) enum Subscriptions {
    #[default]
    Unchanged,
    Disabled,
    /// They continue from the positions of the fork's source.
    TakenOver,
}

impl Subscriptions {
    /// Decides, and leaves the request for the library in the data directory.
    pub(crate) fn prepare(
        first_start: Option<FirstStart>,
        catalog: &Catalog,
        data: &Path,
    ) -> Result<Subscriptions, Ended> {
        let is_origin = |name: &String| matches!(Blob::parse(name), Some(Blob::Origin { .. }));
        match first_start.map(|first_start| first_start.kind) {
            Some(ForkKind::Backtrack | ForkKind::Copy | ForkKind::Detachment) => {
                impersonate(|| fs::write(data.join(DISABLE_SUBSCRIPTIONS_FILE), ""))
                    .map(|()| Subscriptions::Disabled)
                    .map_err(|error| broken(DISABLE_SUBSCRIPTIONS_FILE, &error))
            }
            Some(ForkKind::Takeover) if catalog.blobs().keys().any(is_origin) => Ok(Subscriptions::TakenOver),
            Some(ForkKind::Takeover) | None => Ok(Subscriptions::Unchanged),
        }
    }

    /// What was done. The library has answered by the time that the log shipper is logged in.
    pub(crate) fn report(self, data: &Path) -> Result<StartReport, Ended> {
        let mut report = StartReport::default();
        match self {
            Subscriptions::Unchanged => {}
            Subscriptions::TakenOver => report.notices.push(
                "enabled subscriptions continue on the replication slots of the original: a change that the original has received is not sent again"
                    .to_owned(),
            ),
            Subscriptions::Disabled => {
                let failed = |error: &dyn std::fmt::Display| broken("disable the subscriptions", error);
                let answer = impersonate(|| fs::read_to_string(data.join(DISABLED_SUBSCRIPTIONS_FILE))).map_err(|error| failed(&error))?;
                let mut lines = answer.lines();
                report.end = lines.next().unwrap_or_default().parse().map_err(|error| failed(&error))?;
                let names = lines.collect::<Vec<_>>().join(", ");
                report.notices.extend((!names.is_empty()).then(|| {
                    format!(
                        "subscriptions are disabled, because a publisher does not send a change twice: {names}\n\
                         hint:  create them again with a fresh copy of their tables; ALTER SUBSCRIPTION ... ENABLE skips what was already sent"
                    )
                }));
            }
        }
        Ok(report)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oid_counter_only_moves_forward_also_across_its_wraparound() {
        let after = |counter| {
            Some(FirstStart {
                kind: ForkKind::Backtrack,
                identifier_counter: Some(counter),
            })
        };
        assert_eq!(next_oid(20_000, None), 20_000);
        assert_eq!(next_oid(20_000, after(30_000)), 30_000);
        assert_eq!(next_oid(40_000, after(30_000)), 40_000, "a repeated first start");
        assert_eq!(next_oid(u32::MAX - 5, after(20_000)), 20_000);
        assert_eq!(next_oid(20_000, after(u32::MAX - 5)), 20_000);
    }
}
