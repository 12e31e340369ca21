//! Automation of the project: `cargo xtask COMMAND`. The Makefile's targets are one call each.

mod arrows;
mod bench_redo;
mod bindings;
mod book;
mod build;
mod check;
mod circles;
mod dependencies;
mod examples;
mod fuzz;
mod instructions;
mod majors;
mod manual;
mod mariadb_packages;
mod package;
mod steps;
mod suite;
mod tidy;
mod up;

use anyhow::{Result, bail};

use suite::{Options, Scale, Tier};

const USAGE: &str = "\
usage: cargo xtask COMMAND
  dependencies   install what the program and the tests need with apt, or say what is missing
  build          build everything, in the profile that is quick to compile
  check          formatting, clippy with warnings denied, the arrows between crates
  tidy           only the arrows, the layout, and the manual's lengths and links
  bindings       write the library's declarations of PostgreSQL's names from the installed server headers (FOLDER …: from these;
                 --check: only compare)
  test           check, and the main scenarios with a fixed seed (--area NAME: one feature's tests; --test TEXT,…: those whose
                 names contain one of the texts)
  test-long      all scenarios with time limits and a fresh seed, continuing an unfinished pass (the same options; --scale small|full;
                 --minutes N: start no job after this time; --restart: begin a new pass)
  sim            simulated histories of the volume, on all cores, until it is stopped (--seeds COUNT|FROM..TO, --minutes M,
                 --seed N: one; --coverage FILE: which faults hit which states; injected-bugs: every injected bug is found)
  oracle         redo of every kind of record against stock PostgreSQL, page by page; the table of what is covered
                 (SCENARIO…: only these; --help tells more)
  instructions   build, then count what decoding and redo take, and compare with the committed numbers (--renew: write them;
                 --built: do not build)
  metrics        write docs/reference/metrics.md, the operator's page, from the declarations of the metrics
  limits         write the tables of docs/reference/limits.md and docs/reference/settings.md from the types that hold limits and settings
  cli            write docs/reference/cli.md and docs/reference/errors.md from the help texts and the error codes
  bench          build, then measure beside tuned PostgreSQL in three zones, with data larger than memory, as root (--smoke: only
                 check that it works; zones-mariadb: the same beside MariaDB; help: the other benchmarks)
  bench api      build, then measure the API's latency, memory and sampling cost with boto3 (--clusters N)
  bench-redo     how fast log is decoded and redone, on log that a stock server writes first
  bench-full     the same with data of eight times the memory and rounds of a minute, in hours
  bench-repair   build, then a storage node whose disk is emptied, again and again: how fast it becomes whole, beside a plain copy
                 of the same bytes, and the latency of commits meanwhile (--scale N, --seconds N, --rounds N, --segments KINDS)
  soak           build, then load one cluster for a quarter of an hour: memory and disk must stay bounded
                 (--seconds N of updates, --scale N of the load, for a shorter run)
  chaos          build, then a bank on a cluster whose nodes, zones, disks and writers fail and return in random order
                 (--minutes N; --seed N: the same plan of faults again; --plan: only print it; --keep: keep the files)
  differential   build, then random histories of SQL on a cluster whose writers are killed and on stock PostgreSQL, with the same
                 answers (--minutes N; --seed N: this history first; --steps N of each; --print: only the statements)
  fuzz           libFuzzer on every decoder (--seconds N of each; TARGET: only this one; TARGET FILE: this input, once;
                 --keep: some of what was found goes into the committed corpus)
  regression     build, then PostgreSQL's own suites on stock PostgreSQL and on a cluster; the tests that differ
                 (--source DIR: a source tree of PostgreSQL 15, if apt has none; --compare: also every page; SUITE …: only these)
  extensions     build, then extensions that users bring, on a cluster: create, load, index, evict, restart, change, check
                 (EXTENSION …: only these; those that are packages of their own are installed first)
  applications   build, then WordPress, Django and two drivers write to MySQL through a failover, a crash and a schema change
  frameworks     build, then the database tests of Django and SQLAlchemy on stock servers and on clusters (--help lists the options)
  drivers        build, then tenants on six drivers share few backends, through failovers and kills (--count N of each)
  up             build the program and nothing else, install it where cargo puts programs, then `borealis up` with its options
  down           `borealis down`
  demo-hosts     build, then run a cluster of three hosts in namespaces, with the options of `borealis up` (as root)
  examples       build the program, then run the example applications on a temporary cluster, each with a failover
                 (--only NAME; --crash: kill the writer instead)
  dist           the fully optimized program for all versions of PostgreSQL, into target/dist
  package        the Debian package and the portable archive of that program, into target/debian
  image          the same, and the OCI image (as root)
  manual         the manual as a searchable site, into target/manual/book
  release        `cargo deny`, which gets the options, then all of these and the Helm chart, with checksums and bills of materials,
                 into target/borealis-VERSION (as root)
  trial NAME     run the files of that release as root: quickstart (in fresh Debian 12 and 13 trees), upgrade (from the program in
                 PREVIOUS), compose, kubernetes or soak (which installs the package; --minutes N, --seed N)
  fresh          README's commands, `cargo install` and the package on fresh Debian trees, timed (as root; it takes hours)

oracle, regression, chaos and soak do the like for MariaDB if `--engine mariadb` comes first (--help behind that tells more)";

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["dependencies"] => dependencies::install(),
        ["build"] => build::workspace(),
        ["check"] => check::all(),
        ["bindings", "--check", folders @ ..] => bindings::check(folders),
        ["bindings", folders @ ..] => bindings::generate(folders),
        ["tidy"] => tidy::check(),
        ["test", options @ ..] => suite::run(&Options::parse(Tier::Gate, options)?),
        ["test-long", options @ ..] => suite::run(&Options::parse(Tier::Long(Scale::Full), options)?),
        [
            trial @ ("oracle" | "regression" | "chaos" | "soak"),
            "--engine",
            "mariadb",
            options @ ..,
        ] => {
            dependencies::install_for_mariadb_tests()?;
            build::workspace().and_then(|()| steps::built("mariadb-trials", &[&[*trial], options].concat()))
        }
        ["sim", options @ ..] => steps::package("sim", options),
        ["oracle", options @ ..] => steps::package("oracle", options),
        ["instructions"] => build::workspace().and_then(|()| instructions::run(false)),
        ["instructions", "--renew"] => build::workspace().and_then(|()| instructions::run(true)),
        ["instructions", "--built"] => instructions::run(false),
        ["metrics"] => steps::metrics(),
        ["limits"] => steps::limits(),
        ["cli"] => steps::cli(),
        ["bench", "api", options @ ..] => bench_api(options),
        ["bench", name @ ("zones" | "paper" | "connections"), options @ ..] => bench_zones(name, options),
        ["bench", options @ ..] if options.first().is_none_or(|first| first.starts_with('-')) => {
            bench_zones("zones", options)
        }
        ["bench", options @ ..] => bench(options),
        ["bench-redo"] => bench_redo::run(),
        ["bench-full"] => bench_zones("zones", &["--data", "50,800", "--seconds", "60"]),
        ["soak", options @ ..] => {
            let arguments: Vec<&str> = ["soak"].iter().chain(options).copied().collect();
            build::workspace().and_then(|()| steps::built("bench", &arguments))
        }
        ["bench-repair", options @ ..] => {
            let arguments: Vec<&str> = ["repair"].iter().chain(options).copied().collect();
            build::workspace().and_then(|()| steps::built("bench", &arguments))
        }
        ["chaos", options @ ..] => build::workspace().and_then(|()| steps::built("chaos", options)),
        ["differential", options @ ..] => build::workspace().and_then(|()| steps::built("differential", options)),
        ["fuzz", options @ ..] => fuzz::run(options),
        ["regression", options @ ..] => build::workspace().and_then(|()| steps::built("regression", options)),
        ["extensions", options @ ..] => dependencies::install_extensions()
            .and_then(|()| build::workspace())
            .and_then(|()| steps::built("extensions", options)),
        ["drivers", options @ ..] => dependencies::install_drivers()
            .and_then(|()| build::workspace())
            .and_then(|()| steps::built("drivers", options)),
        ["frameworks", options @ ..] => dependencies::install_for_frameworks().and_then(|()| frameworks(options)),
        ["applications"] => dependencies::install_applications().and_then(|()| with_mysql("applications", &[])),
        ["up", options @ ..] => up::run(options),
        ["down", options @ ..] => steps::built("borealis", &[&["down"], options].concat()),
        ["demo-hosts", options @ ..] => dependencies::install_for_hosts()
            .and_then(|()| build::workspace())
            .and_then(|()| steps::built("demo-hosts", &[&["start"], options].concat())),
        ["examples", options @ ..] => examples::run(options),
        ["dist"] => package::build().map(|program| println!("{program}")),
        ["package"] => package::make(),
        ["image"] => package::image(),
        ["manual"] => book::build().map(|site| println!("{site}/index.html")),
        ["release", options @ ..] => package::release(options),
        ["trial", "soak", options @ ..] => package::soak(options),
        ["trial", name] => package::try_release(name),
        ["fresh"] => package::fresh(),
        _ => bail!("{USAGE}"),
    }
}

fn bench(options: &[&str]) -> Result<()> {
    match options.first() {
        Some(&("zones-mariadb" | "paper-mariadb" | "connections-mariadb" | "zones-mysql")) => {
            dependencies::install_for_zones_bench()?
        }
        Some(&"global") => dependencies::install_for_hosts()?,
        Some(&"hosts") => dependencies::install_for_hosts_bench()?,
        Some(&"models") => dependencies::install_for_bench().and_then(|()| dependencies::install_for_models())?,
        Some(&("tpch" | "dashboard" | "clickbench")) => dependencies::install_for_tpch()?,
        _ => dependencies::install_for_bench()?,
    }
    if matches!(options.first(), Some(&("mariadb" | "mysql"))) {
        dependencies::install_for_mariadb_tests()?;
    }
    if matches!(options.first(), Some(&("mysql" | "zones-mysql"))) {
        return with_mysql("bench", options);
    }
    build::workspace()?;
    steps::built("bench", options)
}

/// Builds the workspace, and runs one of its programs that needs MySQL.
fn with_mysql(name: &str, options: &[&str]) -> Result<()> {
    let folder = dependencies::provide_mysql()?.display().to_string();
    build::workspace()?;
    steps::run(
        &[(test_support::MYSQL_VARIABLE, &folder)],
        &steps::program(name),
        options,
    )
}

/// The newest version of PostgreSQL has the best prefetching.
fn bench_zones(name: &str, options: &[&str]) -> Result<()> {
    dependencies::install_for_zones_bench()?;
    if name == "connections" {
        dependencies::install_pgbouncer()?;
    }
    with_newest_postgresql(&[], "bench", &[&[name], options].concat())
}

fn frameworks(options: &[&str]) -> Result<()> {
    let folder = dependencies::provide_mysql()?.display().to_string();
    with_newest_postgresql(&[(test_support::MYSQL_VARIABLE, &folder)], "frameworks", options)
}

/// Builds the workspace, and runs one of its programs on the newest version of PostgreSQL, unless another one is selected.
fn with_newest_postgresql(variables: &[(&str, &str)], name: &str, options: &[&str]) -> Result<()> {
    let versions = majors::Versions::provide(false)?;
    let newest = versions.environment(majors::NEWEST).filter(|_| !versions.is_selected);
    let environment = newest.or(versions.environment(versions.default)).unwrap_or_default();
    build::workspace_with(versions.build_variable())?;
    let environment = Vec::from_iter(environment.iter().map(|(name, value)| (*name, value.as_str())));
    steps::run(&[&environment, variables].concat(), &steps::program(name), options)
}

fn bench_api(options: &[&str]) -> Result<()> {
    build::workspace()?;
    steps::python(&[&["tools/bench/api.py", &steps::program("borealis")], options].concat())
}
