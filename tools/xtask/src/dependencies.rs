//! What a fresh Debian 12 needs besides Rust, by what it is for.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, bail};
use test_support::PYTHON_ENVIRONMENT;

use crate::steps;

/// Where the tests' S3 servers are installed. Debian packages none.
const S3_SERVER_FOLDER: &str = "target/s3-server";
/// The newest `s3s-fs` that the workspace's oldest Rust builds.
const S3_SERVER_VERSION: &str = "0.13.0-alpha.3";

struct Need {
    what: &'static str,
    /// Present if any of these exists.
    files: &'static [&'static str],
    package: &'static str,
}

/// What the program is built with, and runs.
const PROGRAM: &[Need] = &[
    Need {
        what: "PostgreSQL 15 server",
        files: &["/usr/lib/postgresql/15/bin/postgres"],
        package: "postgresql-15",
    },
    Need {
        what: "psql and pgbench",
        files: &["/usr/lib/postgresql/15/bin/psql"],
        package: "postgresql-client-15",
    },
    Need {
        what: "PostgreSQL 15 server headers",
        files: &["/usr/include/postgresql/15/server/postgres.h"],
        package: "postgresql-server-dev-15",
    },
    Need {
        what: "libclang, which reads the headers",
        files: &["/usr/lib/llvm-14/lib/libclang.so", "/usr/lib/llvm-14/lib/libclang.so.1"],
        package: "libclang-14-dev",
    },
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
const MARIADB: &[Need] = &[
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
const TESTS: &[Need] = &[
    Need {
        what: "pgaudit, for the tests of the audit log",
        files: &["/usr/lib/postgresql/15/lib/pgaudit.so"],
        package: "postgresql-15-pgaudit",
    },
    Need {
        what: "a C++ compiler, for libFuzzer",
        files: &["/usr/bin/c++"],
        package: "g++",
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
const HOSTS: &[Need] = &[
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
const PYTHON: &[Need] = &[Need {
    what: "Python's virtual environments, for the AWS clients and the examples",
    files: &["/usr/lib/python3.11/ensurepip"],
    package: "python3-venv",
}];

/// What the examples need in addition.
const EXAMPLES: &[Need] = &[Need {
    what: "Redis, for the cache-aside example",
    files: &["/usr/bin/redis-server"],
    package: "redis-server",
}];

/// What the tests of the console need.
const CONSOLE: &[Need] = &[Need {
    what: "Chromium, in which the console is tested",
    files: &["/usr/bin/chromium"],
    package: "chromium",
}];

/// Many machines have a Node.js that is not Debian's, so this is needed only if `npm` is not on the path.
const NPM: &[Need] = &[Need {
    what: "npm, for the console's linter and type checker",
    files: &["/usr/bin/npm"],
    package: "npm",
}];

/// What `package` needs beside.
const PACKAGE: &[Need] = &[Need {
    what: "dpkg-shlibdeps, which knows the versions of libraries that a program needs",
    files: &["/usr/bin/dpkg-shlibdeps"],
    package: "dpkg-dev",
}];

/// What `fresh` needs beside.
const FRESH: &[Need] = &[
    Need {
        what: "debootstrap, which makes fresh Debian trees",
        files: &["/usr/sbin/debootstrap"],
        package: "debootstrap",
    },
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
const BENCH: &[Need] = &[Need {
    what: "sysbench, whose transactions are measured beside those of pgbench",
    files: &["/usr/bin/sysbench"],
    package: "sysbench",
}];

/// What `bench hosts` needs in addition.
const HOSTS_BENCH: &[Need] = &[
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
    Need {
        what: "curl, which moves etcd's leader",
        files: &["/usr/bin/curl"],
        package: "curl",
    },
];

/// What `drivers` needs beside.
const DRIVERS: &[Need] = &[
    Need {
        what: "psycopg",
        files: &["/usr/lib/python3/dist-packages/psycopg"],
        package: "python3-psycopg",
    },
    Need {
        what: "psycopg2, below Django and SQLAlchemy",
        files: &["/usr/lib/python3/dist-packages/psycopg2"],
        package: "python3-psycopg2",
    },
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
    Need {
        what: "Django",
        files: &["/usr/lib/python3/dist-packages/django"],
        package: "python3-django",
    },
    Need {
        what: "npm, which has node-postgres",
        files: &["/usr/bin/npm"],
        package: "npm",
    },
    Need {
        what: "Node.js",
        files: &["/usr/bin/node"],
        package: "nodejs",
    },
    Need {
        what: "JDBC",
        files: &["/usr/share/java/postgresql.jar"],
        package: "libpostgresql-jdbc-java",
    },
    Need {
        what: "Java's compiler",
        files: &["/usr/bin/javac"],
        package: "default-jdk-headless",
    },
];

/// What `extensions` needs beside: extensions that are packages of their own.
const EXTENSIONS: &[Need] = &[
    Need {
        what: "PostGIS",
        files: &["/usr/share/postgresql/15/extension/postgis.control"],
        package: "postgresql-15-postgis-3",
    },
    Need {
        what: "RUM",
        files: &["/usr/share/postgresql/15/extension/rum.control"],
        package: "postgresql-15-rum",
    },
    Need {
        what: "pg_partman",
        files: &["/usr/share/postgresql/15/extension/pg_partman.control"],
        package: "postgresql-15-partman",
    },
    Need {
        what: "pg_cron",
        files: &["/usr/share/postgresql/15/extension/pg_cron.control"],
        package: "postgresql-15-cron",
    },
];

fn missing<'a>(needs: &[&'a [Need]]) -> Vec<&'a Need> {
    let all = needs.iter().copied().flatten();
    all.filter(|need| !need.files.iter().any(|file| Path::new(file).exists()))
        .collect()
}

/// What the program needs, and nothing else.
pub fn install_for_program() -> Result<()> {
    install_all(&[PROGRAM])
}

/// The second engine.
pub fn install_mariadb() -> Result<()> {
    install_all(&[MARIADB])
}

/// What the program needs on several hosts in namespaces.
pub fn install_for_hosts() -> Result<()> {
    install_all(&[PROGRAM, HOSTS])
}

/// The same, and the system that `bench hosts` compares it with.
pub fn install_for_hosts_bench() -> Result<()> {
    install_all(&[PROGRAM, HOSTS, HOSTS_BENCH])
}

/// What the program needs, with the generator of TPC-H's data and DuckDB.
pub fn install_for_tpch() -> Result<()> {
    install_all(&[PROGRAM, PYTHON])?;
    install_python_packages("tests/harness/tpch/requirements.txt")
}

/// What MariaDB's long tests and its bench need.
pub fn install_for_mariadb_tests() -> Result<()> {
    install_all(&[PROGRAM, MARIADB, BENCH])
}

/// What `bench fair` and `bench disks` need.
pub fn install_for_peers_bench() -> Result<()> {
    let (what, files, package) = ("perf, which counts system calls", &["/usr/bin/perf"], "linux-perf");
    install_all(&[PROGRAM, MARIADB, BENCH, HOSTS, &[Need { what, files, package }]])
}

/// What the program and the tests need.
pub fn install() -> Result<()> {
    install_all(&[PROGRAM, MARIADB, BENCH, TESTS, HOSTS, PYTHON, CONSOLE])?;
    crate::audit_plugin::install()?;
    install_python_packages("tests/system/api/requirements.txt")?;
    install_console_linters()?;
    install_s3_server()
}

/// The same, with Redis and TPC-H's tools, and with MinIO if it can be installed.
pub fn install_for_long_tests() -> Result<()> {
    install()?;
    install_for_tpch()?;
    install_all(&[EXAMPLES])?;
    if let Err(error) = install_minio() {
        println!("{error:#}; the tests use s3s-fs instead");
    }
    Ok(())
}

/// What a program prints for `--version`; `None`: it is not installed.
fn version_of(program: &str) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    Some(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn install_python_packages(requirements: &str) -> Result<()> {
    let pip = format!("{PYTHON_ENVIRONMENT}/bin/pip");
    if !Path::new(&pip).exists() {
        steps::run(&[], "/usr/bin/python3", &["-m", "venv", PYTHON_ENVIRONMENT])?;
    }
    steps::run(&[], &pip, &["install", "--quiet", "-r", requirements])
}

fn install_console_linters() -> Result<()> {
    if version_of("npm").is_none() {
        install_all(&[NPM])?;
    }
    steps::run(
        &[],
        "npm",
        &[
            "install",
            "--silent",
            "--no-audit",
            "--no-save",
            "--prefix",
            steps::CONSOLE,
        ],
    )
}

/// Builds `s3s-fs`. Only its hash functions are optimised, which keeps the build short.
fn install_s3_server() -> Result<()> {
    if version_of(&format!("{S3_SERVER_FOLDER}/bin/s3s-fs")).is_some_and(|text| text.contains(S3_SERVER_VERSION)) {
        return Ok(());
    }
    let mut arguments = vec!["install", "s3s-fs", "--version", S3_SERVER_VERSION, "--locked"];
    arguments.extend(["--features", "binary", "--debug", "--root", S3_SERVER_FOLDER]);
    for setting in [
        "profile.dev.debug=false",
        "profile.dev.debug-assertions=false",
        "profile.dev.package.md-5.opt-level=3",
        "profile.dev.package.sha2.opt-level=3",
    ] {
        arguments.extend(["--config", setting]);
    }
    steps::run(&[], "cargo", &arguments)
}

/// Installs conda-forge's build of MinIO.
fn install_minio() -> Result<()> {
    let link = format!("{S3_SERVER_FOLDER}/bin/minio");
    if version_of("minio").or_else(|| version_of(&link)).is_some() {
        return Ok(());
    }
    version_of("micromamba").context("neither `minio` nor `micromamba` is on PATH")?;
    // micromamba needs a folder of its own.
    let folder = format!("{S3_SERVER_FOLDER}/minio");
    println!("installing MinIO into {folder}");
    let status = Command::new("micromamba")
        .args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel",
            "conda-forge",
            "minio-server",
            "--prefix",
        ])
        .arg(std::path::absolute(folder)?)
        .status()
        .context("run micromamba")?;
    if !status.success() {
        bail!("micromamba could not install MinIO ({status})");
    }
    std::fs::create_dir_all(format!("{S3_SERVER_FOLDER}/bin"))?;
    std::os::unix::fs::symlink("../minio/bin/minio", &link).with_context(|| format!("create {link}"))
}

/// What the program and the examples need.
pub fn install_for_examples() -> Result<()> {
    install_all(&[PROGRAM, PYTHON, EXAMPLES])?;
    install_python_packages("examples/requirements.txt")
}

/// What the program and its package need.
pub fn install_for_package() -> Result<()> {
    install_all(&[PROGRAM, PACKAGE])
}

/// What trying everything on a fresh Debian needs.
pub fn install_for_fresh() -> Result<()> {
    install_all(&[FRESH])
}

/// What the program and the bench need. The bench says in its report what could not be had of its own.
pub fn install_for_bench() -> Result<()> {
    install_all(&[PROGRAM])?;
    if let Err(error) = install_all(&[BENCH]).and(install_minio()) {
        println!("{error:#}; the bench goes on without");
    }
    Ok(())
}

/// The drivers that `drivers` tries.
pub fn install_drivers() -> Result<()> {
    install_all(&[DRIVERS])?;
    let arguments = ["install", "--silent", "--no-save", "--prefix", "target/drivers", "pg@8"];
    steps::run(&[], "npm", &arguments)
}

/// The extensions that `extensions` tries.
pub fn install_extensions() -> Result<()> {
    install_all(&[EXTENSIONS])
}

/// Installs what is missing when run by root; otherwise says which command installs it.
fn install_all(all: &[&[Need]]) -> Result<()> {
    let needs = missing(all);
    if needs.is_empty() {
        return Ok(());
    }
    let packages: Vec<&str> = needs.iter().map(|need| need.package).collect();
    for need in &needs {
        println!("missing: {} (package {})", need.what, need.package);
    }
    let by_hand = format!("apt-get install --no-install-recommends {}", packages.join(" "));
    if !is_root()? {
        bail!("run as root: {by_hand}");
    }
    println!("installing with: {by_hand}");
    apt(&["update", "-qq"])?;
    let mut arguments = vec!["install", "-y", "-qq", "--no-install-recommends"];
    arguments.extend(&packages);
    apt(&arguments)?;
    if let Some(need) = missing(all).first() {
        bail!(
            "{} is still missing after the installation of {}",
            need.what,
            need.package
        );
    }
    Ok(())
}

fn apt(arguments: &[&str]) -> Result<()> {
    let status = Command::new("apt-get")
        .env("DEBIAN_FRONTEND", "noninteractive")
        .args(arguments)
        .status()
        .context("run apt-get")?;
    if !status.success() {
        bail!("apt-get {} failed ({status})", arguments.join(" "));
    }
    Ok(())
}

fn is_root() -> Result<bool> {
    use std::os::unix::fs::MetadataExt;
    Ok(std::fs::metadata("/proc/self").context("read /proc/self")?.uid() == 0)
}
