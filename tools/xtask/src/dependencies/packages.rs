//! Debian's packages, grouped by what needs them.

/// A package, and how to tell that it is installed. `{major}` stands for the default version of PostgreSQL.
pub struct Need {
    pub what: &'static str,
    /// Present if any of these exists.
    pub files: &'static [&'static str],
    pub package: &'static str,
}

/// The distribution's own version, for a machine that has none.
pub const POSTGRESQL: &[Need] = &[Need {
    what: "PostgreSQL",
    files: &["/usr/lib/postgresql/{major}/bin/postgres"],
    package: "postgresql",
}];

/// What the program is built with.
pub const PROGRAM: &[Need] = &[
    Need {
        what: "a C compiler and linker",
        files: &["/usr/bin/cc"],
        package: "gcc",
    },
    Need {
        what: "the C library's headers",
        files: &["/usr/include/stdlib.h"],
        package: "libc6-dev",
    },
];

/// What `up --engine mariadb` runs. Neither package starts a service.
pub const MARIADB: &[Need] = &[
    Need {
        what: "MariaDB's server",
        files: &["/usr/sbin/mariadbd"],
        package: "mariadb-server-core",
    },
    Need {
        what: "MariaDB's client",
        files: &["/usr/bin/mariadb"],
        package: "mariadb-client-core",
    },
];

/// What the tests need beside.
pub const TESTS: &[Need] = &[
    Need {
        what: "PostgreSQL's server headers",
        files: &["/usr/include/postgresql/{major}/server/postgres.h"],
        package: "postgresql-server-dev-{major}",
    },
    Need {
        what: "bindgen, with which the library's bindings are compared with those headers",
        files: &["/usr/bin/bindgen"],
        package: "bindgen",
    },
    Need {
        what: "the headers of Kerberos, which those headers include",
        files: &["/usr/include/gssapi.h"],
        package: "libkrb5-dev",
    },
    Need {
        what: "pgaudit, for the tests of the audit log",
        files: &["/usr/lib/postgresql/{major}/lib/pgaudit.so"],
        package: "postgresql-{major}-pgaudit",
    },
    Need {
        what: "SQLsmith, for the tests of parallel query",
        files: &["/usr/bin/sqlsmith"],
        package: "sqlsmith",
    },
    SHLIBDEPS,
    JQ,
    PG_CRON,
    POSTGIS,
    Need {
        what: "wal2json, for the tests of logical replication",
        files: &["/usr/lib/postgresql/{major}/lib/wal2json.so"],
        package: "postgresql-{major}-wal2json",
    },
    Need {
        what: "PyMySQL, for the tests of MariaDB's sessions",
        files: &["/usr/lib/python3/dist-packages/pymysql"],
        package: "python3-pymysql",
    },
    Need {
        what: "patchelf, with which MariaDB of another release of Debian finds its libraries",
        files: &["/usr/bin/patchelf"],
        package: "patchelf",
    },
    Need {
        what: "a C++ compiler, for libFuzzer",
        files: &["/usr/bin/c++"],
        package: "g++",
    },
    Need {
        what: "curl, with which tests read metrics",
        files: &["/usr/bin/curl"],
        package: "curl",
    },
    Need {
        what: "strace, with which a test sees that syncs come before acknowledgements",
        files: &["/usr/bin/strace"],
        package: "strace",
    },
    Need {
        what: "valgrind, with which instructions are counted",
        files: &["/usr/bin/valgrind"],
        package: "valgrind",
    },
    Need {
        what: "openssl, for the tests of TLS",
        files: &["/usr/bin/openssl"],
        package: "openssl",
    },
];

/// What clusters of several hosts need in tests, in the demo and in the benchmark.
pub const HOSTS: &[Need] = &[
    Need {
        what: "etcd, the metadata store of several hosts",
        files: &["/usr/bin/etcd"],
        package: "etcd-server",
    },
    Need {
        what: "nft, which drops packets between hosts",
        files: &["/usr/sbin/nft"],
        package: "nftables",
    },
    Need {
        what: "ip, with which tests connect from another network namespace",
        files: &["/usr/bin/ip", "/bin/ip"],
        package: "iproute2",
    },
];

/// What Python's packages are installed with.
pub const PYTHON: &[Need] = &[Need {
    what: "Python's virtual environments, for the AWS clients and the examples",
    files: &["/usr/lib/python3.11/ensurepip", "/usr/lib/python3.13/ensurepip"],
    package: "python3-venv",
}];

/// What the examples need in addition.
pub const EXAMPLES: &[Need] = &[Need {
    what: "Redis, for the cache-aside example",
    files: &["/usr/bin/redis-server"],
    package: "redis-server",
}];

/// What the tests of the console need.
pub const CONSOLE: &[Need] = &[Need {
    what: "Chromium, in which the console is tested",
    files: &["/usr/bin/chromium"],
    package: "chromium",
}];

/// What `package` needs beside.
pub const PACKAGE: &[Need] = &[SHLIBDEPS];

const SHLIBDEPS: Need = Need {
    what: "dpkg-shlibdeps, which knows the versions of libraries that a program needs",
    files: &["/usr/bin/dpkg-shlibdeps"],
    package: "dpkg-dev",
};

pub const DEBOOTSTRAP: Need = Need {
    what: "debootstrap, which makes fresh Debian trees",
    files: &["/usr/sbin/debootstrap"],
    package: "debootstrap",
};

pub const JQ: Need = Need {
    what: "jq, for the scripts of the image",
    files: &["/usr/bin/jq"],
    package: "jq",
};

/// What `image` needs beside.
pub const IMAGE: &[Need] = &[
    DEBOOTSTRAP,
    Need {
        what: "Buildah, which builds the image",
        files: &["/usr/bin/buildah"],
        package: "buildah",
    },
];

/// What runs the image in the trials of a release.
pub const CONTAINERS: &[Need] = &[
    Need {
        what: "Podman, below Compose",
        files: &["/usr/bin/podman"],
        package: "podman",
    },
    Need {
        what: "Podman's networks",
        files: &["/usr/lib/podman/netavark"],
        package: "netavark",
    },
    Need {
        what: "Podman's DNS server",
        files: &["/usr/lib/podman/aardvark-dns"],
        package: "aardvark-dns",
    },
    Need {
        what: "containerd, below Kubernetes",
        files: &["/usr/bin/containerd"],
        package: "containerd",
    },
    Need {
        what: "the pods' network",
        files: &["/usr/lib/cni/bridge"],
        package: "containernetworking-plugins",
    },
    Need {
        what: "iptables",
        files: &["/usr/sbin/iptables"],
        package: "iptables",
    },
    JQ,
];

/// conda-forge's packages for the trial in Kubernetes.
pub const KUBERNETES: &[&str] = &[
    "kubernetes-server=1.34",
    "kubernetes-node=1.34",
    "kubernetes-client=1.34",
    "kubernetes-helm",
    "coredns",
    "minio-server",
];

/// What `fresh` needs beside.
pub const FRESH: &[Need] = &[
    DEBOOTSTRAP,
    Need {
        what: "mkfs.ext4, which makes a disk of such a tree",
        files: &["/usr/sbin/mkfs.ext4"],
        package: "e2fsprogs",
    },
    Need {
        what: "QEMU, which boots it",
        files: &["/usr/bin/qemu-system-x86_64"],
        package: "qemu-system-x86",
    },
];

/// What `bench` measures with beside, and goes on without; the tests of MariaDB need it.
pub const BENCH: &[Need] = &[
    Need {
        what: "sysbench, whose transactions are measured beside those of pgbench",
        files: &["/usr/bin/sysbench"],
        package: "sysbench",
    },
    Need {
        what: "Galera, for several writers",
        files: &["/usr/lib/galera/libgalera_smm.so"],
        package: "galera-4",
    },
];

/// What `bench hosts` needs in addition.
pub const HOSTS_BENCH: &[Need] = &[
    Need {
        what: "Patroni",
        files: &["/usr/bin/patroni"],
        package: "patroni",
    },
    Need {
        what: "Patroni's client for etcd",
        files: &["/usr/lib/python3/dist-packages/etcd"],
        package: "python3-etcd",
    },
];

/// The pooler that `bench connections` compares with.
pub const PGBOUNCER: &[Need] = &[Need {
    what: "PgBouncer",
    files: &["/usr/sbin/pgbouncer"],
    package: "pgbouncer",
}];

/// What `drivers` needs beside.
pub const DRIVERS: &[Need] = &[
    PSYCOPG,
    PSYCOPG2,
    Need {
        what: "asyncpg",
        files: &["/usr/lib/python3/dist-packages/asyncpg"],
        package: "python3-asyncpg",
    },
    Need {
        what: "SQLAlchemy",
        files: &["/usr/lib/python3/dist-packages/sqlalchemy"],
        package: "python3-sqlalchemy",
    },
    DJANGO,
    Need {
        what: "JDBC",
        files: &["/usr/share/java/postgresql.jar"],
        package: "libpostgresql-jdbc-java",
    },
    JAVA,
];

/// What the long test of MariaDB's drivers needs.
pub const CONNECTOR_J: &[Need] = &[
    Need {
        what: "MariaDB Connector/J",
        files: &["/usr/share/java/mariadb-java-client.jar"],
        package: "libmariadb-java",
    },
    JAVA,
];

/// What `applications` needs beside.
pub const APPLICATIONS: &[Need] = &[
    Need {
        what: "PHP",
        files: &["/usr/bin/php"],
        package: "php-cli",
    },
    Need {
        what: "PHP's driver for MySQL",
        files: &["/usr/share/doc/php-mysql"],
        package: "php-mysql",
    },
    Need {
        what: "mysqlclient, below Django",
        files: &["/usr/lib/python3/dist-packages/MySQLdb"],
        package: "python3-mysqldb",
    },
    Need {
        what: "Perl's driver for MySQL",
        files: &["/usr/share/doc/libdbd-mysql-perl"],
        package: "libdbd-mysql-perl",
    },
    DJANGO,
];

/// The applications of the soak.
pub const SOAK: &[Need] = &[
    Need {
        what: "Gunicorn",
        files: &["/usr/bin/gunicorn"],
        package: "gunicorn",
    },
    Need {
        what: "psycopg's connection pool",
        files: &["/usr/lib/python3/dist-packages/psycopg_pool"],
        package: "python3-psycopg-pool",
    },
    DJANGO,
    PSYCOPG,
    PSYCOPG2,
];

/// What `frameworks` builds its driver for MySQL with.
pub const FRAMEWORKS: &[Need] = &[
    Need {
        what: "MariaDB's client headers",
        files: &["/usr/include/mariadb/mysql.h"],
        package: "libmariadb-dev",
    },
    Need {
        what: "Python's headers",
        files: &["/usr/bin/python3-config"],
        package: "python3-dev",
    },
    Need {
        what: "pkg-config",
        files: &["/usr/bin/pkg-config"],
        package: "pkg-config",
    },
];

const DJANGO: Need = Need {
    what: "Django",
    files: &["/usr/lib/python3/dist-packages/django"],
    package: "python3-django",
};
const PSYCOPG: Need = Need {
    what: "psycopg",
    files: &["/usr/lib/python3/dist-packages/psycopg"],
    package: "python3-psycopg",
};

const PSYCOPG2: Need = Need {
    what: "psycopg2, below Django and SQLAlchemy",
    files: &["/usr/lib/python3/dist-packages/psycopg2"],
    package: "python3-psycopg2",
};

const JAVA: Need = Need {
    what: "Java's compiler",
    files: &["/usr/bin/javac"],
    package: "default-jdk-headless",
};

const PG_CRON: Need = Need {
    what: "pg_cron",
    files: &["/usr/share/postgresql/{major}/extension/pg_cron.control"],
    package: "postgresql-{major}-cron",
};

const POSTGIS: Need = Need {
    what: "PostGIS",
    files: &["/usr/share/postgresql/{major}/extension/postgis.control"],
    package: "postgresql-{major}-postgis-3",
};

/// What `extensions` needs beside: extensions that are packages of their own.
pub const EXTENSIONS: &[Need] = &[
    POSTGIS,
    Need {
        what: "RUM",
        files: &["/usr/share/postgresql/{major}/extension/rum.control"],
        package: "postgresql-{major}-rum",
    },
    Need {
        what: "pg_partman",
        files: &["/usr/share/postgresql/{major}/extension/pg_partman.control"],
        package: "postgresql-{major}-partman",
    },
    PG_CRON,
];
