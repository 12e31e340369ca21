//! Aurora's engine versions and parameter group families, in terms of the installed servers.
//!
//! Every cluster runs the installed release of its major version. Its `EngineVersion` is the release that it is at least compatible with.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;
use api_service::{Host, Input, refuse};
use cluster_config::agent_settings::AgentConfig;
use cluster_config::installed;
use cluster_records::engine_name::Series;
use control_api::Error;
use control_api::engine::{Dialect, EngineName};
use control_api::parameters::GetEngineVersion;

use crate::model::db_cluster::DbCluster;
use crate::model::names::{engine_name, implied_series, offered_series, series_of};

/// What the versions begin with that MariaDB serves, and the default one.
const OF_MARIADB: [&str; 2] = ["8.0.mysql_aurora.3.", "8.0.mysql_aurora.3.08.2"];
/// The same for MySQL.
const OF_MYSQL: [&str; 2] = ["8.4.mysql_aurora.8.", "8.4.mysql_aurora.8.4.7"];
/// How long descriptions use an installed version before they run the server's program again.
const CACHE_LIFETIME: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Cache(Mutex<Vec<(Series, Instant, Option<String>)>>);

/// Aurora's name for the major version.
pub(crate) fn major(series: Series) -> String {
    match series {
        Series::Postgresql(major) => major.to_string(),
        Series::Mariadb(_) => "8.0".to_owned(),
        Series::Mysql => "8.4".to_owned(),
    }
}

pub(crate) fn family(series: Series) -> String {
    [engine_name(series.engine()), &major(series)].concat()
}

pub(crate) fn series_of_family(name: &str) -> Result<Series> {
    let Some(series) = offered_series().find(|series| family(*series).eq_ignore_ascii_case(name)) else {
        let known = Vec::from_iter(offered_series().map(family)).join(", ");
        refuse!(
            "InvalidParameterValue",
            "ParameterGroupFamily {name} is not a valid parameter group family. The families are {known}."
        );
    };
    Ok(series)
}

/// The installed release of a series, if this host can run it.
pub(crate) fn installed_release(host: &Host, series: Series) -> Result<Option<String>> {
    let (engine, engine_version) = (series.engine(), Some(series.version()));
    host.run(None, GetEngineVersion { engine, engine_version })
}

/// The series of a new cluster. Without a version it is PostgreSQL 15 wherever that is installed, because the requests that follow may
/// name groups of that family.
pub(crate) fn requested_series(host: &Host, engine: EngineName, requested: Option<&str>) -> Result<Series> {
    let engine = match engine.dialect() {
        Dialect::Postgresql => engine,
        Dialect::Mysql => AgentConfig::load(&host.home)?.mysql_server,
    };
    if let Some(version) = requested.filter(|text| !text.is_empty()) {
        let Some(series) = series_of(engine, version) else {
            refuse!(
                "InvalidParameterCombination",
                "Cannot find version {version} for {}.",
                engine_name(engine)
            );
        };
        if engine == EngineName::Mysql && series != Series::Mysql {
            refuse!(
                "InvalidParameterCombination",
                "Cannot find version {version} for aurora-mysql. With the setting mysql-server, MySQL serves it as version 8.4."
            );
        }
        return Ok(series);
    }
    let oldest = implied_series(engine);
    if engine.dialect() == Dialect::Mysql || installed_release(host, oldest)?.is_some() {
        return Ok(oldest);
    }
    let newest = host.run(
        None,
        GetEngineVersion {
            engine,
            engine_version: None,
        },
    )?;
    Ok(newest.and_then(|version| series_of(engine, &version)).unwrap_or(oldest))
}

/// The series of the parameter `EngineVersion`, if it is later than the cluster's.
pub(crate) fn upgrade_target(input: Input<'_>, cluster: &DbCluster) -> Option<Series> {
    let requested = series_of(cluster.record.engine, input.text("EngineVersion")?)?;
    later(cluster.series()).find(|later| *later == requested)
}

/// The series that have a later major version of Aurora.
pub(crate) fn later(series: Series) -> impl Iterator<Item = Series> {
    series.later().filter(move |later| major(*later) != major(series))
}

/// The version to record for the parameter `EngineVersion` of a cluster of this series.
pub(crate) fn choose(host: &Host, series: Series, requested: Option<&str>) -> Result<String> {
    let (name, title, major) = (engine_name(series.engine()), series.engine().title(), major(series));
    let wanted = requested.unwrap_or(&major);
    if series_of(series.engine(), wanted).is_some_and(|other| self::major(other) != major) {
        refuse!(
            "InvalidParameterCombination",
            "Cannot use version {wanted}, because the cluster's data has the major version {major}."
        );
    }
    let Some(installed) = installed_release(host, series)? else {
        let reason = installed::require(&host.home, series)
            .err()
            .map(|error| Error::from(error).message);
        let reason = reason.unwrap_or_else(|| format!("{series} is not installed"));
        refuse!(
            "InvalidParameterCombination",
            "Cannot find version {wanted} for {name}: {reason}."
        );
    };
    let Some(version) = resolve(series, &installed, requested) else {
        refuse!(
            "InvalidParameterCombination",
            "Cannot find version {wanted} for {name}. {title} {installed} is installed, which serves version {major}."
        );
    };
    Ok(version)
}

/// A cluster's `EngineVersion`. Its record has none if the command line has created it, and a wrong one if that has upgraded it.
pub(crate) fn of(host: &Host, cluster: &DbCluster) -> Result<Option<String>> {
    let (series, cache) = (cluster.series(), host.state::<Cache>());
    if cluster.recorded_series().map(major) == Some(major(series)) {
        return Ok(cluster.record.engine_version.clone());
    }
    let mut entries = cache.0.lock().expect("no holder of the cache has panicked");
    entries.retain(|(_, read_at, _)| read_at.elapsed() < CACHE_LIFETIME);
    if let Some((.., version)) = entries.iter().find(|(known, ..)| *known == series) {
        return Ok(version.clone());
    }
    // A host that runs no instances may know only the major version.
    let version = match installed_release(host, series)? {
        Some(installed) => resolve(series, &installed, None),
        None => Some(major(series)),
    };
    entries.push((series, Instant::now(), version.clone()));
    Ok(version)
}

/// The complete form of a requested version, if the installed release serves it.
pub(crate) fn resolve(series: Series, installed: &str, requested: Option<&str>) -> Option<String> {
    let (engine, major) = (series.engine(), major(series));
    let number = |text: &str| {
        text.parse::<u8>()
            .ok()
            .filter(|_| text.len() <= 2 && !text.starts_with('+'))
    };
    let [prefix, default] = if series == Series::Mysql { OF_MYSQL } else { OF_MARIADB };
    let version = match (
        engine.dialect(),
        requested.filter(|text| !["", major.as_str()].contains(text)),
    ) {
        (Dialect::Postgresql, None) => installed,
        (Dialect::Mysql, None) => default,
        (Dialect::Postgresql, Some(version)) => {
            let minor = |text: &str| number(text.strip_prefix(major.as_str())?.strip_prefix('.')?);
            (minor(version)? <= minor(installed)?).then_some(version)?
        }
        (Dialect::Mysql, Some(version)) => {
            let (minor, patch) = version.strip_prefix(prefix)?.split_once('.')?;
            number(minor).and(number(patch)).and(Some(version))?
        }
    };
    Some(version.to_owned())
}

#[cfg(test)]
mod tests {
    use cluster_records::engine_name::{Major, MariadbMajor};

    use super::*;

    #[test]
    fn a_release_serves_only_the_earlier_ones_of_its_major_version() {
        let served = |version| resolve(Series::Postgresql(Major::V15), "15.20", Some(version));
        assert_eq!(served("15").as_deref(), Some("15.20"));
        assert_eq!(served("15.4").as_deref(), Some("15.4"));
        assert!(
            ["15.21", "16.1", "14.9", "150.1", "15.", "15.4.1"]
                .map(served)
                .iter()
                .all(Option::is_none)
        );
        let served = |version| resolve(Series::Mariadb(MariadbMajor::V10_11), "10.11.19", Some(version)).is_some();
        assert!(served("8.0.mysql_aurora.3.05.2") && !served("5.7.mysql_aurora.2.11.1"));
    }
}
