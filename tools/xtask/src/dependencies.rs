//! What a fresh Debian 12 or 13 needs besides Rust, by what it is for.

mod packages;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use test_support::PYTHON_ENVIRONMENT;

use crate::steps;
use packages::*;

/// Where the programs are installed that the tests need and Debian does not have.
const TOOLS_FOLDER: &str = "target/test-tools";
const S3_SERVER_VERSION: &str = "0.17.0";
/// The oldest major version of Node.js that runs the console's linters and the drivers. Debian's is older.
const NODE_MAJOR: u32 = 26;

/// The descriptions and packages of what is missing. Debian's extensions do not fit another build of PostgreSQL, and are left out for it.
fn missing(needs: &[&[Need]]) -> Vec<(&'static str, String)> {
    let installed = pg_programs::discover();
    let default = pg_programs::defaults(&installed).first().copied();
    let major = default.filter(|major| installed[major] == pg_programs::debian_folder(*major));
    let expand = |text: &str| match text.contains("{major}") {
        true => major.map(|major| text.replace("{major}", &major.to_string())),
        false => Some(text.to_owned()),
    };
    let is_present = |need: &Need| {
        need.files
            .iter()
            .filter_map(|file| expand(file))
            .any(|file| Path::new(&file).exists())
    };
    let absent = needs.iter().copied().flatten().filter(|need| !is_present(need));
    absent
        .filter_map(|need| Some((need.what, expand(need.package)?)))
        .collect()
}

/// Installs PostgreSQL unless there is one, and then what the program and the `others` need.
fn install_with_program(others: &[&[Need]]) -> Result<()> {
    if pg_programs::discover().is_empty() {
        install_all(&[POSTGRESQL, PROGRAM])?;
    }
    install_all(&[&[PROGRAM], others].concat())
}

/// What the program needs, and nothing else.
pub fn install_for_program() -> Result<()> {
    install_with_program(&[])
}

/// The second engine.
pub fn install_mariadb() -> Result<()> {
    install_all(&[MARIADB])
}

/// The environment in which `borealis engine install` finds a conda client. Debian has none, so it may be a script around a library from PyPI.
pub fn provide_conda_client() -> Result<Vec<(&'static str, String)>> {
    if version_of("micromamba").is_some() {
        return Ok(Vec::new());
    }
    install_all(&[PYTHON])?;
    install_python_packages("tools/xtask/conda/requirements.txt")?;
    let absolute = |path| std::path::absolute(path).map(|path| path.display().to_string());
    let path = format!("{}/bin:{}", absolute(PYTHON_ENVIRONMENT)?, std::env::var("PATH")?);
    Ok(vec![
        ("PATH", path),
        ("CONDA_EXE", absolute("tools/xtask/conda/create.py")?),
    ])
}

/// What the program needs on several hosts in namespaces.
pub fn install_for_hosts() -> Result<()> {
    install_with_program(&[HOSTS])
}

/// The same, and the system that `bench hosts` compares it with.
pub fn install_for_hosts_bench() -> Result<()> {
    install_with_program(&[HOSTS, HOSTS_BENCH])
}

/// What the program needs, with the generator of TPC-H's data and DuckDB.
pub fn install_for_tpch() -> Result<()> {
    install_with_program(&[PYTHON])?;
    install_python_packages("tests/harness/tpch/requirements.txt")
}

/// The reference implementations for the local models.
pub fn install_for_models() -> Result<()> {
    install_all(&[PYTHON])?;
    install_python_packages("tests/harness/models/requirements.txt")
}

/// What MariaDB's long tests and its bench need.
pub fn install_for_mariadb_tests() -> Result<()> {
    install_with_program(&[MARIADB, BENCH])
}

/// The pooler that `bench connections` puts before stock PostgreSQL.
pub fn install_pgbouncer() -> Result<()> {
    install_all(&[PGBOUNCER])
}

/// What the benchmarks in three zones need.
pub fn install_for_zones_bench() -> Result<()> {
    install_with_program(&[MARIADB, BENCH, HOSTS])
}

/// What the program and the tests need.
pub fn install() -> Result<()> {
    require_node()?;
    // The S3 server is compiled while the package managers wait for the network and the disk.
    std::thread::scope(|scope| {
        let server = scope.spawn(install_s3_server);
        install_packages().and(steps::joined(server))
    })
}

fn install_packages() -> Result<()> {
    install_with_program(&[MARIADB, BENCH, TESTS, HOSTS, PYTHON, CONSOLE])?;
    crate::mariadb_packages::install()?;
    install_python_packages("tests/system/api/requirements.txt")?;
    install_console_linters()
}

/// What the long tests need besides: the examples' packages, the tools for TPC-H and for models, and llama.cpp and Terraform if they can be installed.
pub fn install_for_long_tests() -> Result<()> {
    install_for_tpch()?;
    install_for_examples()?;
    install_all(&[CONNECTOR_J])?;
    install_for_models()?;
    if let Err(error) = install_from_conda("llama-server", &["llama.cpp=*=cpu*"]) {
        println!("{error:#}; the test of text generation is skipped");
    }
    if let Err(error) = install_from_conda("terraform", &["terraform", "terraform-provider-aws=6.46"]) {
        println!("{error:#}; the test of Terraform is skipped");
    }
    Ok(())
}

/// What a program prints for `--version`; `None`: it is not installed.
pub fn version_of(program: &str) -> Option<String> {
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

fn require_node() -> Result<()> {
    let major = version_of("node").and_then(|text| text.strip_prefix('v')?.split('.').next()?.parse().ok());
    ensure!(
        major >= Some(NODE_MAJOR) && version_of("npm").is_some(),
        "the tests need Node.js {NODE_MAJOR} or later, with npm, on PATH: see https://nodejs.org/en/download"
    );
    Ok(())
}

fn install_console_linters() -> Result<()> {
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

/// Installs MinIO, or else builds `s3s-fs`. Only its hash functions are optimized, which keeps the build short.
fn install_s3_server() -> Result<()> {
    if version_of(&format!("{TOOLS_FOLDER}/bin/s3s-fs")).is_some_and(|text| text.contains(S3_SERVER_VERSION)) {
        return Ok(());
    }
    match install_minio() {
        Ok(()) => return Ok(()),
        Err(error) => println!("{error:#}; the tests use s3s-fs instead"),
    }
    let mut arguments = vec!["install", "s3s-fs", "--version", S3_SERVER_VERSION, "--locked"];
    arguments.extend(["--features", "binary", "--debug", "--root", TOOLS_FOLDER]);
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

fn install_minio() -> Result<()> {
    install_from_conda("minio", &["minio-server"])
}

/// Installs conda-forge's build of a program.
fn install_from_conda(program: &str, packages: &[&str]) -> Result<()> {
    let link = format!("{TOOLS_FOLDER}/bin/{program}");
    if version_of(program).or_else(|| version_of(&link)).is_some() {
        return Ok(());
    }
    // micromamba needs a folder of its own.
    create_conda_environment(&Path::new(TOOLS_FOLDER).join(program), packages)?;
    std::fs::create_dir_all(format!("{TOOLS_FOLDER}/bin"))?;
    std::os::unix::fs::symlink(format!("../{program}/bin/{program}"), &link).with_context(|| format!("create {link}"))
}

/// The command for a tool of the release: the one in `PATH`, or else that of conda-forge's package.
pub fn provide_tool(program: &str, package: &str) -> Result<String> {
    install_from_conda(program, &[package])?;
    Ok(match version_of(program) {
        Some(_) => program.to_owned(),
        None => format!("{TOOLS_FOLDER}/bin/{program}"),
    })
}

/// Installs what a trial of the release needs, and returns the folder of its programs from conda-forge.
pub fn provide_for_trial(trial: &str) -> Result<PathBuf> {
    let (needs, packages): (&[Need], &[&str]) = match trial {
        "quickstart" => (&[DEBOOTSTRAP], &[]),
        "upgrade" => (&[JQ], &[]),
        "compose" => (CONTAINERS, &["docker-compose"]),
        "kubernetes" => (CONTAINERS, KUBERNETES),
        _ => bail!("the trials are quickstart, upgrade, compose, kubernetes and soak"),
    };
    install_with_program(&[HOSTS, IMAGE, needs])?;
    let folder = Path::new(TOOLS_FOLDER).join(trial);
    if !packages.is_empty() && !folder.exists() {
        create_conda_environment(&folder, packages)?;
    }
    Ok(std::path::absolute(folder.join("bin"))?)
}

/// Installs the release's Debian package, and what the soak runs beside it.
pub fn install_for_soak(package: &Path) -> Result<()> {
    install_with_program(&[HOSTS, SOAK])?;
    install_minio()?;
    apt(&["install", "-y", "-qq", "--reinstall", &package.display().to_string()])
}

/// What the suites of Django and SQLAlchemy need.
pub fn install_for_frameworks() -> Result<()> {
    install_with_program(&[PYTHON, MARIADB, FRAMEWORKS])
}

/// What the image is built with.
pub fn install_for_image() -> Result<()> {
    version_of("micromamba").context("the image's servers come from conda-forge, and `micromamba` is not on PATH")?;
    install_all(&[IMAGE])
}

/// Where the database servers of the tests are installed. Root's servers run as other users, who may be unable to enter the checkout.
pub fn servers_folder() -> Result<PathBuf> {
    Ok(match is_root()? {
        true => "/var/cache/borealis-tests".into(),
        false => std::fs::canonicalize(steps::target_folder())?,
    })
}

/// The folder of MySQL's programs: the one that the environment names, or else conda-forge's build.
pub fn provide_mysql() -> Result<PathBuf> {
    if let Some(folder) = std::env::var_os(test_support::MYSQL_VARIABLE) {
        return Ok(folder.into());
    }
    let prefix = servers_folder()?.join("mysql/8.4");
    if !prefix.join("bin/mysql").exists() {
        create_conda_environment(&prefix, &["mysql-server=8.4", "mysql-client=8.4"])?;
    }
    Ok(prefix.join("bin"))
}

/// Installs packages of conda-forge into a new folder.
pub fn create_conda_environment(folder: &Path, packages: &[&str]) -> Result<()> {
    version_of("micromamba").with_context(|| format!("{} is missing, and `micromamba` is not on PATH", packages[0]))?;
    let prefix = format!("--prefix={}", std::path::absolute(folder)?.display());
    let create = [
        "create",
        "--yes",
        "--quiet",
        "--override-channels",
        "--channel=conda-forge",
        &prefix,
    ];
    steps::run(&[], "micromamba", &[&create, packages].concat())
}

/// What the program and the examples need.
pub fn install_for_examples() -> Result<()> {
    install_with_program(&[PYTHON, EXAMPLES])?;
    install_python_packages("examples/requirements.txt")
}

/// What the program and its package need.
pub fn install_for_package() -> Result<()> {
    install_all(&[PACKAGE, PROGRAM])
}

/// What trying everything on a fresh Debian needs.
pub fn install_for_fresh() -> Result<()> {
    install_all(&[FRESH])
}

/// What the program and the bench need. The bench says in its report what could not be had of its own.
pub fn install_for_bench() -> Result<()> {
    install_with_program(&[])?;
    if let Err(error) = install_all(&[BENCH]).and(install_minio()) {
        println!("{error:#}; the bench goes on without");
    }
    Ok(())
}

/// The drivers that `drivers` tries.
pub fn install_drivers() -> Result<()> {
    require_node()?;
    install_all(&[DRIVERS])?;
    let arguments = ["install", "--silent", "--no-save", "--prefix", "target/drivers", "pg@8"];
    steps::run(&[], "npm", &arguments)
}

/// What `applications` runs. Two of Debian's packages are only unpacked, because WordPress would start a web server.
pub fn install_applications() -> Result<()> {
    const FOLDER: &str = "target/applications";
    require_node()?;
    install_all(&[APPLICATIONS, MARIADB])?;
    let unpack = format!(
        "mkdir -p {FOLDER} && cd {FOLDER} && apt-get -qq download wordpress percona-toolkit && for file in *.deb; do dpkg -x $file .; done"
    );
    steps::run(&[], "sh", &["-c", &unpack])?;
    steps::run(
        &[],
        "npm",
        &["install", "--silent", "--no-save", "--prefix", FOLDER, "mysql2@3"],
    )?;
    steps::python(&[
        "-m",
        "pip",
        "install",
        "--quiet",
        "--upgrade",
        "--target",
        &format!("{FOLDER}/python"),
        "mysql-connector-python==26.*",
    ])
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
    let packages: Vec<&str> = needs.iter().map(|(_, package)| package.as_str()).collect();
    for (what, package) in &needs {
        println!("missing: {what} (package {package})");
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
    if let Some((what, package)) = missing(all).first() {
        bail!("{what} is still missing after the installation of {package}");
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

pub fn is_root() -> Result<bool> {
    use std::os::unix::fs::MetadataExt;
    Ok(std::fs::metadata("/proc/self").context("read /proc/self")?.uid() == 0)
}
