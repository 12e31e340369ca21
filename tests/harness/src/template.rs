//! Stopped clusters that tests copy, which takes a quarter of the CPU time of creating one.
//!
//! The test runner names a directory for each run. The first test that needs a template creates it there with `borealis up`.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::{Cluster, checked};

/// Options of `up` that take effect only when it creates a cluster. Each combination has its own template.
const CREATION_OPTIONS: [&str; 5] = [
    "--engine",
    "--engine-version",
    "--group-size",
    "--stripe-size",
    "--segments",
];
/// Options of `up` that have the same effect on a copy as on a new cluster.
const START_OPTIONS: [&str; 5] = ["--readers", "--retention", "--heat", "--cache-disk", "--replace-after"];

/// Copies the template `$0` to `$1`. The program is most of its size, and is never changed in place, so it is linked.
const COPY: &str = r#"cp -a "$0" "$1"; ln "$0.program" "$1/bin/borealis""#;

/// Copies share their identity and password, so only the first cluster of a test is one. Each test has its own process.
static HAS_COPIED: AtomicBool = AtomicBool::new(false);

impl Cluster {
    /// Fills a new cluster's directory from the template for these arguments of `up`. Returns whether one fits.
    pub fn copy_template(&self, arguments: &[&str]) -> Result<bool> {
        let Some(templates) = std::env::var_os(test_support::TEMPLATES_VARIABLE) else {
            return Ok(false);
        };
        let (creation, others): (Vec<_>, Vec<_>) = arguments
            .chunks(2)
            .partition(|pair| CREATION_OPTIONS.contains(&pair[0]));
        // Compare mode needs the files of initdb, and other variables may change how the cluster is created.
        let is_plain_setting = |name: &str| name.starts_with("BOREALIS_PG_") && !name.ends_with("_COMPARE");
        let fits = !self.directory.exists()
            && others.iter().all(|pair| START_OPTIONS.contains(&pair[0]))
            && self.environment.iter().all(|(name, _)| is_plain_setting(name));
        if !fits || HAS_COPIED.swap(true, Ordering::Relaxed) {
            return Ok(false);
        }
        let template = provide(Path::new(&templates), &creation.concat())?;
        let copied = Command::new("sh")
            .args(["-ec", COPY])
            .args([&template, &self.directory])
            .output();
        checked("copy the template", copied?)?;
        self.assign_ports()?;
        Ok(true)
    }

    /// `up` would keep those of the template's ports that are free at the moment, although they belong to another test by now.
    fn assign_ports(&self) -> Result<()> {
        let file = self.directory.join("cluster.json");
        let mut cluster: Value = serde_json::from_slice(&fs::read(&file)?)?;
        // Additional endpoints take the first ports of the block.
        let mut ports = (64..).map(|number| self.ports.further(number));
        for kind in ["storage", "instances"] {
            for daemon in cluster[kind].as_array_mut().context(kind)? {
                daemon["port"] = ports.next().into();
            }
        }
        cluster["metrics"] = serde_json::json!({});
        Ok(fs::write(&file, serde_json::to_vec_pretty(&cluster)?)?)
    }
}

/// The template for these creation options, created if it is missing.
fn provide(templates: &Path, options: &[&str]) -> Result<PathBuf> {
    let template = templates.join(format!("cluster-{}{}", crate::postgresql_major(), options.concat()));
    let lock = File::create(template.with_added_extension("lock"))?;
    lock.lock().context("wait for the test that creates the template")?;
    if !template.exists() {
        let mut cluster = Cluster::prepare("template", &[])?.without_reader();
        if let Some(server) = options.contains(&"mysql").then(test_support::mysql_server).flatten() {
            cluster.set_variable("BOREALIS_MYSQLD", &server);
        }
        cluster.run_up(options)?;
        cluster.borealis(&["down"])?;
        crash_check::check(&cluster.directory)?;
        // Tests that search the logs expect only their own lines.
        fs::remove_dir_all(cluster.directory.join("log"))?;
        fs::rename(
            cluster.directory.join("bin/borealis"),
            template.with_added_extension("program"),
        )?;
        fs::rename(&cluster.directory, &template)?;
    }
    Ok(template)
}
