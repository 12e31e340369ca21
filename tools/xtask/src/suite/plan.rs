//! Which jobs a run has, and on which versions of PostgreSQL.

use anyhow::{Result, ensure};
use pg_programs::Major;

use super::areas::Area;
use super::job::Job;
use super::options::{Options, Scale, Tier};
use super::programs::Program;
use crate::majors::{NEWEST, TEST_VARIABLE, Versions};
use crate::steps;

/// The program whose top-level modules are areas.
const SYSTEM: &str = "system";
/// The programs whose tests each get a process, because each starts a cluster.
const CLUSTER_PROGRAMS: [&str; 4] = [SYSTEM, "mariadb", "mysql", "upgrade"];
/// The system tests whose names begin like this also run on the newest version in `make test`, even if they are long tests otherwise.
const ON_NEWEST: &[&str] = &[
    "pooling::extensions::a_session_of_pgvector",
    "postgresql::compare_mode::every_page_read_back",
    "postgresql::prefetching::",
    "postgresql::server_bugs::",
    "query::aggregates::aggregates_give_the_answers_of_the_executor",
    "readers::pgvector::",
    "replication::failures::consumers_get_exactly_the_durable_commits",
    "sessions::later_versions::",
];

/// The jobs of a run.
#[derive(Default)]
pub struct Plan {
    pub jobs: Vec<Job>,
    /// The selected tests that only `make test-long` runs.
    pub long_only_count: usize,
}

/// Selects the checks and the tests that `options` ask for.
pub fn make(options: &Options, programs: &[Program], versions: &Versions) -> Result<Plan> {
    let mut plan = Plan::default();
    if options.area.is_none() {
        plan.jobs = checks(options.tier, versions);
        plan.jobs.retain(|job| options.matches(&job.name));
    }
    for program in programs {
        plan.add_program(program, options, versions)?;
    }
    Ok(plan)
}

impl Plan {
    fn add_program(&mut self, program: &Program, options: &Options, versions: &Versions) -> Result<()> {
        let (all, long) = (program.tests(&[])?, program.tests(&["--ignored"])?);
        if program.target == SYSTEM && options.is_everything() {
            for prefix in ON_NEWEST {
                ensure!(
                    all.iter().any(|test| test.starts_with(prefix)),
                    "{} names {prefix}, which is no test",
                    file!()
                );
            }
        }
        let is_split = CLUSTER_PROGRAMS.contains(&program.target.as_str());
        let prefix = match is_split {
            true => program.target.clone(),
            false => format!("{}::{}", program.package, program.target),
        };
        let wanted = Vec::from_iter(
            all.iter()
                .filter(|test| options.matches(&format!("{prefix}::{test}")))
                .cloned(),
        );
        for tests in wanted.chunks(if is_split { 1 } else { usize::MAX }) {
            let Some(area) = selected_area(program, &tests[0], options.area)? else {
                continue;
            };
            // The result of some of a program's tests is not recorded as that of the whole program.
            let name = match is_split || tests.len() < all.len() {
                true => format!("{prefix}::{}", tests[0]),
                false => prefix.clone(),
            };
            let is_on_newest = program.target == SYSTEM && ON_NEWEST.iter().any(|prefix| tests[0].starts_with(prefix));
            let runs_long = options.tier != Tier::Gate || is_on_newest && versions.default == NEWEST;
            let own = Vec::from_iter(tests.iter().filter(|test| runs_long || !long.contains(test)).cloned());
            if !own.is_empty() {
                self.jobs
                    .push(on_version(program.job(&name, &own), versions.default, versions));
            }
            let others = match options.tier {
                Tier::Gate | Tier::Long(Scale::Small) if is_on_newest => versions
                    .others
                    .iter()
                    .filter(|major| **major == NEWEST)
                    .copied()
                    .collect(),
                Tier::Long(scale) if area.depends_on_version() => other_versions(&name, scale, versions),
                _ => Vec::new(),
            };
            if others.is_empty() {
                self.long_only_count += tests.len() - own.len();
            }
            self.jobs.extend(
                others
                    .iter()
                    .map(|major| on_version(program.job(&name, tests), *major, versions)),
            );
        }
        Ok(())
    }
}

/// The area of a test, unless another one is `wanted`.
fn selected_area(program: &Program, test: &str, wanted: Option<&Area>) -> Result<Option<&'static Area>> {
    Ok(if program.target == SYSTEM {
        let own = Area::named(test.split("::").next().unwrap_or_default())?;
        wanted.is_none_or(|area| area.name == own.name).then_some(own)
    } else {
        let own = Area::of_package(&program.package)?;
        wanted
            .is_none_or(|area| area.has_package(&program.package))
            .then_some(own)
    })
}

/// At the small scale, a job is repeated on only one other version, which follows from its name.
fn other_versions(name: &str, scale: Scale, versions: &Versions) -> Vec<Major> {
    let others = versions.others.iter().copied();
    match scale {
        Scale::Small => others.cycle().nth(name.len()).into_iter().collect(),
        Scale::Full => others.collect(),
    }
}

fn on_version(mut job: Job, major: Major, versions: &Versions) -> Job {
    if major != versions.default || versions.is_selected {
        job.name += &format!("@{major}");
        job.selection += &format!(" {TEST_VARIABLE}={major}");
    }
    match versions.environment(major) {
        Some(environment) => Job { environment, ..job },
        None => job.skipped(&format!("PostgreSQL {major} is not installed")),
    }
}

/// The jobs that belong to no area.
fn checks(tier: Tier, versions: &Versions) -> Vec<Job> {
    let job = |name: &str, program: &str, arguments: &str| Job {
        name: format!("check::{name}"),
        selection: format!("TEST=check::{name}"),
        program: program.into(),
        arguments: arguments.split(' ').map(str::to_owned).collect(),
        directory: ".".into(),
        environment: vec![versions.build_variable(), ("RUSTDOCFLAGS", "-D warnings".to_owned())],
    };
    let Tier::Long(scale) = tier else {
        return vec![job("clippy", "cargo", steps::CLIPPY)];
    };
    let xtask = steps::program("xtask");
    let mut jobs = vec![
        job(
            "rustdoc",
            "cargo",
            "doc --release --workspace --no-deps --keep-going --locked --quiet",
        ),
        job("doctests", "cargo", "test --release --workspace --locked --doc"),
        job("instructions", &xtask, "instructions --built"),
        job("fresh_simulations", &steps::program("sim"), "--seconds 30"),
        job("fuzz", &xtask, "fuzz --seconds 1"),
    ];
    for suite in ["regress", "isolation"] {
        let job = |major| {
            // These jobs can run at the same time.
            let arguments = format!("{suite} --work /tmp/borealis-{suite}-{major}");
            job(
                &format!("postgresql_{suite}"),
                &steps::program("regression"),
                &arguments,
            )
        };
        let others = versions
            .others
            .iter()
            .filter(|major| scale == Scale::Full || **major == NEWEST);
        jobs.extend(
            [&versions.default]
                .into_iter()
                .chain(others)
                .map(|major| on_version(job(major), *major, versions)),
        );
    }
    jobs
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The names of the jobs on a machine with PostgreSQL 15 and 18, and the number of tests that were left out.
    fn planned(tier: Tier, arguments: &[&str]) -> Result<(String, usize)> {
        let program = Program {
            package: "tests".to_owned(),
            target: SYSTEM.to_owned(),
            file: concat!(env!("CARGO_MANIFEST_DIR"), "/samples/test-program.sh").into(),
            directory: ".".into(),
        };
        let versions = Versions {
            default: Major::V15,
            others: Major::ALL[1..].to_vec(),
            is_selected: false,
            upgrade_source: None,
            folders: [(Major::V15, "/15".into()), (Major::V18, "/18".into())].into(),
        };
        let plan = make(&Options::parse(tier, arguments)?, &[program], &versions)?;
        let name =
            |job: &Job| job.name.replace("system::", "") + if job.environment.is_empty() { " (skipped)" } else { "" };
        Ok((
            Vec::from_iter(plan.jobs.iter().map(name)).join(", "),
            plan.long_only_count,
        ))
    }

    #[test]
    fn the_gate_leaves_out_long_tests_and_repeats_some_on_the_newest_version() -> Result<()> {
        assert_eq!(
            planned(Tier::Gate, &["--area", "backup"])?,
            ("backup::short".to_owned(), 1)
        );
        assert_eq!(
            planned(Tier::Gate, &["--area", "sessions"])?.0,
            "sessions::short, sessions::later_versions::short, sessions::later_versions::short@18"
        );
        Ok(())
    }

    #[test]
    fn the_scale_decides_on_how_many_versions_a_long_test_is_repeated() -> Result<()> {
        let selection = ["--test", "backup::long,sessions::short"];
        assert_eq!(
            planned(Tier::Long(Scale::Small), &selection)?.0,
            "backup::long, sessions::short, sessions::short@18"
        );
        assert_eq!(
            planned(Tier::Long(Scale::Full), &selection)?.0,
            "backup::long, sessions::short, sessions::short@16 (skipped), sessions::short@17 (skipped), sessions::short@18"
        );
        Ok(())
    }
}
