//! The files of a release, and the trials of what a newcomer meets with them.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};

use crate::{book, build, dependencies, steps};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CHART: &str = "deploy/helm/borealis";
/// The shell scripts that ShellCheck reads.
const SCRIPTS: &str = "deploy/*.sh deploy/helm/*/scripts/*.sh tools/packaging/image.sh tools/packaging/trials/*.sh \
    tests/upgrade/*.sh tests/upgrade/recording/*.sh tests/upgrade/bin/*";

/// Builds the program of the package and the image, and returns its path.
pub fn build() -> Result<String> {
    dependencies::install_for_package()?;
    build::distribution()
}

fn package_folder() -> String {
    format!("{}/debian", steps::target_folder())
}

fn release_folder() -> String {
    format!("{}/borealis-{VERSION}", steps::target_folder())
}

fn image_file() -> String {
    format!("{}/borealis-{VERSION}.oci.tar", package_folder())
}

/// Builds that program, and writes the Debian package, the portable archive and the program's bill of materials into `target/debian`.
pub fn make() -> Result<()> {
    steps::package("packaging", &[&build()?, &package_folder()])
}

/// The same, and the OCI image.
pub fn image() -> Result<()> {
    dependencies::install_for_image()?;
    make()?;
    steps::run(
        &[],
        "tools/packaging/image.sh",
        &[&package_folder(), VERSION, &image_file()],
    )
}

/// Checks the dependencies, and builds every file of a release. `cargo deny` gets the options.
pub fn release(options: &[&str]) -> Result<()> {
    let changes = steps::output_of(steps::command("git").args(["status", "--porcelain"]))?;
    ensure!(
        changes.is_empty(),
        "a release is built from a commit, but these files differ:\n{changes}"
    );
    let deny = dependencies::provide_tool("cargo-deny", "cargo-deny")?;
    steps::run(
        &[],
        &deny,
        &[&["--locked", "check", "--hide-inclusion-graph"], options].concat(),
    )?;
    check_deployment()?;
    let (site, syft) = (book::build()?, dependencies::provide_tool("syft", "syft")?);
    image()?;

    let folder = release_folder();
    if Path::new(&folder).exists() {
        fs::remove_dir_all(&folder)?;
    }
    fs::create_dir(&folder)?;
    let source = format!("oci-archive:{}", image_file());
    let bill = format!("--output=cyclonedx-json={folder}/borealis-{VERSION}.oci.cdx.json");
    let quiet = [
        ("SYFT_CHECK_FOR_APP_UPDATE", "false"),
        ("SYFT_FILE_METADATA_SELECTION", "none"),
    ];
    let catalogers = "--override-default-catalogers=dpkg-db-cataloger,conda-meta-cataloger";
    steps::run(&quiet, &syft, &["scan", "--quiet", &source, catalogers, &bill])?;
    steps::run(&[], &helm()?, &["package", CHART, "--destination", &folder])?;
    let collect = r#"mv "$1"/borealis[-_]"$3"[-_.]* "$0"
        tar --create --gzip --owner 0 --group 0 --file "$0/borealis-$3-manual.tar.gz" --directory "$2" --transform 's/^[.]/manual/' .
        cd "$0"; sha256sum -- * >SHA256SUMS; ls -lh"#;
    steps::run(&[], "sh", &["-ec", collect, &folder, &package_folder(), &site, VERSION])
}

fn helm() -> Result<String> {
    dependencies::provide_tool("helm", "kubernetes-helm")
}

/// Lints the workflows, the chart and the scripts, and checks that they name this version.
pub fn check_deployment() -> Result<()> {
    for (file, text) in [
        (
            format!("{CHART}/Chart.yaml"),
            format!("version: {VERSION}\nappVersion: {VERSION}\n"),
        ),
        ("deploy/compose.yaml".to_owned(), format!("borealis:{VERSION}}}")),
        ("CHANGELOG.md".to_owned(), format!("\n## {VERSION}\n")),
    ] {
        ensure!(fs::read_to_string(&file)?.contains(&text), "{file} lacks {text:?}");
    }
    let shellcheck = dependencies::provide_tool("shellcheck", "shellcheck")?;
    steps::run(
        &[],
        "sh",
        &["-c", &format!("{shellcheck} --external-sources {SCRIPTS}")],
    )?;
    let actionlint = dependencies::provide_tool("actionlint", "actionlint")?;
    steps::run(&[], &actionlint, &["-shellcheck", &shellcheck])?;
    steps::run(
        &[],
        &helm()?,
        &[
            "lint",
            "--quiet",
            "--strict",
            "--set=serviceMonitor.enabled=true",
            CHART,
        ],
    )
}

fn built_release() -> Result<String> {
    let folder = release_folder();
    ensure!(
        Path::new(&folder).join("SHA256SUMS").exists(),
        "run `make release` first"
    );
    Ok(folder)
}

/// Installs the package that [`release`] has built, and runs the soak on it.
pub fn soak(options: &[&str]) -> Result<()> {
    let package = format!("{}/borealis_{VERSION}_amd64.deb", built_release()?);
    dependencies::install_for_soak(&std::path::absolute(package)?)?;
    steps::package("soak", options)
}

/// Runs one script of `tools/packaging/trials` on the files that [`release`] has built.
pub fn try_release(trial: &str) -> Result<()> {
    let folder = built_release()?;
    let tools = dependencies::provide_for_trial(trial)?;
    let path = format!("{}:{}", tools.display(), std::env::var("PATH")?);
    let work = format!("{}/trial-{trial}", steps::target_folder());
    steps::run(
        &[("PATH", &path)],
        &format!("tools/packaging/trials/{trial}.sh"),
        &[&folder, &work],
    )
}

/// Types README's commands, `cargo install` and the package's on fresh Debian trees, and boots one of them to try the
/// service, which takes hours.
pub fn fresh() -> Result<()> {
    dependencies::install_for_fresh()?;
    let folder = Path::new(&steps::target_folder()).join("fresh");
    steps::run(&[], "tools/packaging/fresh.sh", &[&folder.display().to_string()])
}
