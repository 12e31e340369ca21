//! Aurora's engine versions and parameter group families, in terms of the installed servers.
//!
//! Every cluster runs the installed release. Its `EngineVersion` is the release that it is at least compatible with.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::Result;
use api_service::{Host, refuse};
use control_api::engine::EngineName;
use control_api::parameters::GetEngineVersion;

use crate::model::db_cluster::DbCluster;
use crate::model::names::engine_name;

const MYSQL_PREFIX: &str = "8.0.mysql_aurora.3.";
const MYSQL_DEFAULT: &str = "8.0.mysql_aurora.3.08.2";
/// How long descriptions use an installed version before they run the server's program again.
const CACHE_LIFETIME: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Cache(Mutex<Vec<(EngineName, Instant, Option<String>)>>);

pub(crate) const fn major(engine: EngineName) -> &'static str {
    match engine {
        EngineName::Postgresql => "15",
        EngineName::Mariadb => "8.0",
    }
}

pub(crate) fn family(engine: EngineName) -> String {
    [engine_name(engine), major(engine)].concat()
}

pub(crate) fn engine_of_family(name: &str) -> Result<EngineName> {
    let Some(engine) = EngineName::ALL
        .into_iter()
        .find(|engine| family(*engine).eq_ignore_ascii_case(name))
    else {
        let known = EngineName::ALL.map(family).join(" and ");
        refuse!(
            "InvalidParameterValue",
            "ParameterGroupFamily {name} is not a valid parameter group family. The families are {known}."
        );
    };
    Ok(engine)
}

/// The version to record for the parameter `EngineVersion`.
pub(crate) fn choose(host: &Host, engine: EngineName, requested: Option<&str>) -> Result<String> {
    let (name, title) = (engine_name(engine), engine.title());
    let Some(installed) = host.run(
        None,
        GetEngineVersion {
            engine,
            engine_version: Some(
                cluster_config::engine_name::Series::new(engine, cluster_config::engine_name::Major::V15).version(),
            ),
        },
    )?
    else {
        refuse!(
            "InvalidParameterCombination",
            "{name} needs {title}, which is not installed."
        );
    };
    let Some(version) = resolve(engine, &installed, requested) else {
        let (requested, major) = (requested.unwrap_or_default(), major(engine));
        refuse!(
            "InvalidParameterCombination",
            "Cannot find version {requested} for {name}. {title} {installed} is installed, which serves version {major}."
        );
    };
    Ok(version)
}

/// A cluster's `EngineVersion`. Only one that the command line has created has none in its record.
pub(crate) fn of(host: &Host, cluster: &DbCluster) -> Result<Option<String>> {
    if cluster.record.engine_version.is_some() {
        return Ok(cluster.record.engine_version.clone());
    }
    let (engine, cache) = (cluster.record.engine, host.state::<Cache>());
    let mut entries = cache.0.lock().expect("no holder of the cache has panicked");
    entries.retain(|(_, read_at, _)| read_at.elapsed() < CACHE_LIFETIME);
    if let Some((.., version)) = entries.iter().find(|(known, ..)| *known == engine) {
        return Ok(version.clone());
    }
    let version = host
        .run(
            None,
            GetEngineVersion {
                engine,
                engine_version: Some(
                    cluster_config::engine_name::Series::new(engine, cluster_config::engine_name::Major::V15).version(),
                ),
            },
        )?
        .and_then(|installed| resolve(engine, &installed, None));
    entries.push((engine, Instant::now(), version.clone()));
    Ok(version)
}

/// The complete form of a requested version, if the installed release serves it.
pub(crate) fn resolve(engine: EngineName, installed: &str, requested: Option<&str>) -> Option<String> {
    let number = |text: &str| {
        text.parse::<u8>()
            .ok()
            .filter(|_| text.len() <= 2 && !text.starts_with('+'))
    };
    let version = match (engine, requested.filter(|text| !["", major(engine)].contains(text))) {
        (EngineName::Postgresql, None) => installed,
        (EngineName::Mariadb, None) => MYSQL_DEFAULT,
        (EngineName::Postgresql, Some(version)) => {
            let minor = |text: &str| number(text.strip_prefix(major(engine))?.strip_prefix('.')?);
            (minor(version)? <= minor(installed)?).then_some(version)?
        }
        (EngineName::Mariadb, Some(version)) => {
            let (minor, patch) = version.strip_prefix(MYSQL_PREFIX)?.split_once('.')?;
            number(minor).and(number(patch)).and(Some(version))?
        }
    };
    Some(version.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_serves_only_the_earlier_ones_of_its_major_version() {
        let served = |version| resolve(EngineName::Postgresql, "15.20", Some(version));
        assert_eq!(served("15").as_deref(), Some("15.20"));
        assert_eq!(served("15.4").as_deref(), Some("15.4"));
        assert!(
            ["15.21", "16.1", "14.9", "150.1", "15.", "15.4.1"]
                .map(served)
                .iter()
                .all(Option::is_none)
        );
        let served = |version| resolve(EngineName::Mariadb, "10.11.19", Some(version)).is_some();
        assert!(served("8.0.mysql_aurora.3.05.2") && !served("5.7.mysql_aurora.2.11.1"));
    }
}
