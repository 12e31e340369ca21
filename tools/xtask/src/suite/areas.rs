//! The features that `make test AREA=name` selects.

use anyhow::{Context, Result};

/// One feature's tests: the module of this name in the system tests, if there is one, and all tests of some packages.
pub struct Area {
    pub name: &'static str,
    /// The last component of each package's directory, separated by spaces.
    packages: &'static str,
}

const AREAS: &[Area] = &[
    Area::new(
        "api",
        "api-server api-service aws-data aws-ec2 aws-monitoring aws-protocol aws-rds aws-secrets console \
         insights monitoring notifications sql-client",
    ),
    Area::new("backup", "archive backup-service export object-store"),
    Area::new("chaos", "chaos differential"),
    Area::new(
        "control",
        "agent cluster-config cluster-records control-api daemon-clients daemons local-requests operations planner",
    ),
    Area::new("encryption", "encryption file-cipher key-service pg-local-files"),
    Area::new("failover", "compute early-release metadata-store node-link supervision"),
    Area::new("global", "global-state"),
    Area::new("hosts", "gateway host-link"),
    Area::new("integrations", "local-models model-gateway service-messages"),
    Area::new(
        "mariadb",
        "compute-innodb compute-mariadb innodb-library innodb-log innodb-messages innodb-page innodb-redo innodb-volume mariadb \
         mariadb-library mariadb-messages mariadb-programs sql-dump",
    ),
    Area::new("migration", "pg-datadir"),
    Area::new(
        "mysql",
        "compute-innodb compute-mysql innodb-library innodb-messages innodb-page innodb-session innodb-volume mysql mysql-library \
         mysql-log mysql-redo",
    ),
    Area::new("network", "pg-session proxy"),
    Area::new("operations", "borealis command-line packaging pg-settings telemetry"),
    Area::new("pooling", "proxy"),
    Area::new(
        "postgresql",
        "async-commit compute-postgresql load-sample page-cache pg-datadir pg-extension pg-guard replication-protocol commit-channel suites",
    ),
    Area::new("query", "pg-scan"),
    Area::new("readers", "compute lease-deadline"),
    Area::new("redo", "oracle pg-redo pg-version pg-wal recorded"),
    Area::new("replication", "pg-slots"),
    Area::new("scaling", "scaling"),
    Area::new("security", "audit-log audit-report server-user sigv4"),
    Area::new("sessions", "file-passing innodb-session pg-session proxy session-codec"),
    Area::new("simulation", "sim specification"),
    Area::new(
        "storage",
        "engine io node-core page-store quorum segment storage-node units volume wire-format",
    ),
    Area::new("time", "timeline"),
    Area::new(
        "tools",
        "bench crash-check fuzz harness shipped-library soak stock support xtask",
    ),
    Area::new("upgrade", "upgrade"),
    Area::new("versions", "pg-programs"),
];

/// The areas whose results depend on the major version of PostgreSQL.
const VERSION_DEPENDENT: &str =
    "chaos failover integrations migration pooling postgresql query readers redo replication security sessions";

impl Area {
    const fn new(name: &'static str, packages: &'static str) -> Area {
        Area { name, packages }
    }

    /// The error lists the areas.
    pub fn named(name: &str) -> Result<&'static Area> {
        AREAS.iter().find(|area| area.name == name).with_context(|| {
            let names = Vec::from_iter(AREAS.iter().map(|area| area.name));
            format!("there is no area {name:?}; choose one of: {}", names.join(", "))
        })
    }

    /// An area that contains all tests of a package. A package without one is an error, so that the table stays complete.
    pub fn of_package(package: &str) -> Result<&'static Area> {
        let area = AREAS.iter().find(|area| area.has_package(package));
        area.with_context(|| format!("the tests of {package} belong to no area: add it to {}", file!()))
    }

    pub fn depends_on_version(&self) -> bool {
        VERSION_DEPENDENT.split(' ').any(|name| name == self.name)
    }

    pub fn has_package(&self, package: &str) -> bool {
        self.packages.split(' ').any(|own| own == package)
    }
}
