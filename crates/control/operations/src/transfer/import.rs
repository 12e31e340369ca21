//! Gives an unfinished cluster the data of a stock PostgreSQL.
//!
//! The catalogs come from the staged copy. If the source was shut down, all other pages go straight from it to the storage nodes.
//!
//! Invariant: the volume becomes the cluster's in the last step, so an interrupted import leaves a cluster that cannot start.

use std::fs::{self, File, TryLockError};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use cluster_config::engines;
use cluster_config::setup::configuration::{self, InstanceConfig};
use cluster_records::crash_points::crash_point;
use cluster_records::engine_name::{Major, Series};
use cluster_records::files::{make_folder, remove_folder};
use cluster_records::hosts::{self, Hosts};
use cluster_records::layout::{Cluster, Layout, write_atomically};
use cluster_records::validation;
use compute::Ended;
use compute_postgresql::data_files::{DataFiles, PagedFile, listing, read_control};
use compute_postgresql::settings_check::{self, Depth};
use compute_postgresql::settings_files::{AUTHENTICATION, SETTINGS, SettingsFiles};
use compute_postgresql::standalone::Standalone;
use control_api::clusters::{ImportSource, Imported};
use control_api::engine::{EngineName, EngineVersion};
use control_api::{error, require};
use daemon_clients::keys;
use pg_datadir::{ControlFile, blob};
use units::{ByteCount, PAGE_BYTES, Position};
use volume::VolumeDescriptor;

use super::findings::listed;
use super::inspection::Inspection;
use super::login_rules::{self, LoginRules};
use super::server::{Server, ServerFacts};
use super::settings::{self, Settings};
use super::source::{self, damaged, explain};
use super::staging;
use crate::context::Context;
use crate::propagation;

/// The staged data directory, in the scratch folder.
const COPY: &str = "copy";

/// An import that can begin.
pub(crate) struct Import {
    source: Source,
    /// The source as users see it.
    name: String,
    major: Major,
    /// `None` if only the base backup can tell.
    rules: Option<LoginRules>,
}

enum Source {
    Directory(PathBuf, ControlFile),
    Server(Server, ServerFacts),
}

/// What is known once the copy is staged.
struct Staged {
    /// The source's files, if the copy has only the catalogs.
    original: Option<DataFiles>,
    settings: Settings,
    rules: LoginRules,
    locations: Vec<(u32, Vec<u8>)>,
}

/// The folder for an import's temporary files. It is locked while the import runs.
fn scratch(layout: &Layout) -> PathBuf {
    layout.instances_folder().join("import")
}

/// Whether a living command imports into this cluster.
pub(crate) fn is_running(layout: &Layout) -> bool {
    // With the dot, root opens nothing but a folder.
    File::open(scratch(layout).join("."))
        .is_ok_and(|folder| matches!(folder.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

/// Removes an import's temporary files.
pub(crate) fn remove_scratch(layout: &Layout) -> Result<()> {
    staging::remove(&scratch(layout).join(COPY))?;
    remove_folder(&scratch(layout))
}

impl Import {
    /// Checks what is known without a copy, and that the source has the engine and the version that the request names.
    pub(crate) fn find(
        context: &Context<'_>,
        (source, hba_file): (&ImportSource, Option<&Path>),
        engine: EngineName,
        version: Option<EngineVersion>,
    ) -> Result<Import> {
        require!(engine == EngineName::Postgresql, Unsupported, "--import takes only PostgreSQL";
            "`borealis import` loads a dump into a MariaDB cluster");
        let name = source.to_string();
        let (major, source) = match source.clone() {
            ImportSource::Directory(data) => {
                require!(data.is_absolute(), InvalidArgument, "the path {name} is not absolute");
                let control = source::check(&data)?;
                let home = context
                    .home
                    .directory()
                    .ancestors()
                    .find_map(|folder| folder.canonicalize().ok());
                require!(!home.unwrap_or_default().starts_with(data.canonicalize()?), InvalidArgument,
                    "Borealis's directory is inside {name}"; "name another one with --dir");
                let has_signal = ["recovery.signal", "standby.signal"]
                    .iter()
                    .any(|name| data.join(name).exists());
                if (has_signal && source::needs_recovery(&data, &control))
                    || control.stopped_standby_position().is_some()
                {
                    Settings::of_directory(&data).require_no_recovery_target()?;
                }
                (control.major(), Source::Directory(data, control))
            }
            ImportSource::Server { url, password } => {
                let server = Server { url, password };
                let facts = server.facts(context)?;
                if facts.is_in_recovery {
                    Settings {
                        values: facts.settings.clone(),
                        ..Settings::default()
                    }
                    .require_no_recovery_target()?;
                }
                (source::supported_major(&facts.major)?, Source::Server(server, facts))
            }
        };
        require!(version.is_none_or(|version| version.major == major.number()), InvalidArgument,
            "the source has PostgreSQL {major}, which an import keeps"; "leave out --engine-version, and run `borealis upgrade --engine-version` afterwards");
        let rules = match (hba_file, &source) {
            (Some(file), _) => Some(LoginRules::read(file)?),
            (None, Source::Directory(data, _)) => Some(LoginRules::read(&Settings::of_directory(data).hba_file(data))?),
            (None, Source::Server(_, facts)) => facts.login_rules.as_deref().map(LoginRules::parse).transpose()?,
        };
        Ok(Import {
            source,
            name,
            major,
            rules,
        })
    }

    pub(crate) fn series(&self) -> Series {
        Series::Postgresql(self.major)
    }

    /// Completes "NAME is created as …".
    pub(crate) fn origin(&self) -> String {
        format!("an import of {}", self.name)
    }

    /// Creates the cluster's volume and its settings, while the agent runs.
    pub(crate) async fn run(&self, context: &Context<'_>, layout: &Layout) -> Result<Imported> {
        require!(!rustix::process::geteuid().is_root(), PermissionDenied, "an import cannot run as root";
            "run it as the account that owns the directory");
        remove_scratch(layout)?;
        make_folder(&scratch(layout))?;
        let lock = File::open(scratch(layout))?;
        lock.lock()?;
        let loaded = self.load(context, layout).await;
        let removed = remove_scratch(layout);
        let (descriptor, imported) = loaded?;
        removed?;
        crash_point("import-loaded");
        layout
            .control()
            .adopt_fork(descriptor.path()?.epoch().raw(), descriptor.to_text(), None)
            .await?;
        context.warn_all(imported.warnings.clone());
        let checked = if imported.checksums_verified {
            "whose data checksums match"
        } else {
            "which has no data checksums"
        };
        context.step(format!(
            "imported {} from {}, {checked}",
            ByteCount(imported.bytes),
            self.name
        ));
        Ok(imported)
    }

    async fn load(&self, context: &Context<'_>, layout: &Layout) -> Result<(VolumeDescriptor, Imported)> {
        let (cluster, copy, mut warnings) = (Cluster::load(layout)?, scratch(layout).join(COPY), Vec::new());
        let writer = validation::writer(&cluster)?;
        let config = configuration::of_instance(layout, &cluster, &writer.name)?;
        let staged = self.stage(context, &config.postgresql_bin, &copy, &mut warnings)?;
        let mut files = prepare(context, layout, &config, staged, &mut warnings)?;
        crash_point("import-staged");
        let (unlogged, control, end) = (
            std::mem::take(&mut files.unlogged),
            files.control.clone(),
            files.marks.end,
        );
        let has_local_writer = hosts::is_local(Hosts::load(layout)?.as_ref(), &writer.host);
        require!(has_local_writer || unlogged.is_empty(), Unsupported,
            "the source has unlogged tables, whose rows stay on the writer's host, but this host cannot run the writer";
            "run the import on a host with the compute role");
        let volume_bytes = files.pages_count() * PAGE_BYTES as u64;
        let bytes = volume_bytes
            + unlogged
                .iter()
                .map(|file| u64::from(file.blocks) * PAGE_BYTES as u64)
                .sum::<u64>();
        context.step(format!("importing {}", ByteCount(bytes)));
        let descriptor = fill_volume(&config, files, &|done| context.progress("imported", done, bytes)).await?;
        if has_local_writer {
            let data = config.data_directory();
            remove_folder(&data)?;
            make_folder(&data)?;
            copy_unlogged(unlogged, &data, &|done| {
                context.progress("imported", volume_bytes + done, bytes)
            })
            .map_err(explain)?;
            fs::rename(copy.join("pg_stat"), data.join("pg_stat")).context("keep the statistics")?;
            io::sync_tree(layout.directory(), &data)?;
            let last = Position::new(descriptor.path()?.epoch(), end);
            compute_postgresql::note_orderly_end(&data, descriptor.volume, last, control.unlogged_lsn())?;
        }
        if let Source::Directory(data, control) = &self.source {
            source::require_unchanged(data, control)?;
        }
        if keys::master_key(layout)?.is_some() {
            warnings.push(
                "the volume is encrypted, but the import's temporary files, which are deleted now, were not".to_owned(),
            );
        }
        let imported = Imported {
            source: self.name.clone(),
            engine_version: self.series().version(),
            bytes,
            checksums_verified: control.has_checksums(),
            warnings,
        };
        Ok((descriptor, imported))
    }

    fn stage(&self, context: &Context<'_>, bin: &Path, copy: &Path, warnings: &mut Vec<String>) -> Result<Staged> {
        let (data, slots, staged) = match &self.source {
            Source::Directory(data, control) => {
                let original = if source::needs_recovery(data, control) {
                    context.step("copying the source for its recovery");
                    staging::copy_all(context, (data, copy), control).map_err(explain)?;
                    None
                } else {
                    let files = DataFiles::scan(data, &|_| true).map_err(explain)?;
                    staging::copy_catalogs(context, (data, copy), &files).map_err(explain)?;
                    Some(files)
                };
                let staged = Staged {
                    original,
                    settings: Settings::of_directory(data),
                    rules: self.rules.clone().expect("the rules of a directory are read at once"),
                    locations: listing::tablespaces(data)?,
                };
                (
                    data.as_path(),
                    listing::names(&data.join("pg_replslot")).map_err(explain)?,
                    staged,
                )
            }
            Source::Server(server, facts) => {
                context.step(format!("taking a base backup of {}", self.name));
                server.back_up(context, facts, bin, copy)?;
                let mut settings = Settings::of_directory(copy);
                let is_hba_elsewhere = settings.values.contains_key("hba_file");
                settings.values.extend(facts.settings.clone());
                if !std::mem::take(&mut settings.unread).is_empty() && !facts.has_file_settings {
                    warnings.extend(listed("the server's own values of these settings are unknown, because the role or its database overrides them", &facts.overridden));
                    warnings.push("the backup lacks some settings files, and only what the role sees in pg_settings replaces them".to_owned());
                }
                // The backup has the file only if it is in the data directory.
                let rules = match &self.rules {
                    Some(rules) => rules.clone(),
                    None if is_hba_elsewhere => return Err(login_rules::unavailable().into()),
                    None => LoginRules::read(&copy.join(AUTHENTICATION[0]))?,
                };
                let locations = facts
                    .tablespaces
                    .iter()
                    .map(|(oid, location)| (*oid, location.clone().into()))
                    .collect();
                (
                    copy,
                    facts.slots.clone(),
                    Staged {
                        original: None,
                        settings,
                        rules,
                        locations,
                    },
                )
            }
        };
        warnings.extend(source::foreign_files(data, self.major).map_err(explain)?);
        warnings.extend(listed(
            "these replication slots are left out, so their consumers must be set up again",
            &slots,
        ));
        Ok(staged)
    }
}

/// Recovers, checks and completes the staged copy, and returns all files of the import.
fn prepare(
    context: &Context<'_>,
    layout: &Layout,
    config: &InstanceConfig,
    staged: Staged,
    warnings: &mut Vec<String>,
) -> Result<DataFiles> {
    let (copy, bin, is_recovered) = (
        scratch(layout).join(COPY),
        &config.postgresql_bin,
        staged.original.is_none(),
    );
    let control = read_control(&copy).map_err(explain)?;
    bring_rules(layout, &staged.rules)?;
    warnings.extend(staged.rules.warnings());
    let preloaded = bring_settings(context, layout, config, &staged.settings.for_import(&control, warnings))?;
    if is_recovered {
        context.step("replaying the source's WAL");
        staging::prepare_recovery(&copy, &control, bin)?;
    }
    let library_path = pg_settings::dynamic_library_path(layout.directory(), config.major);
    let mut inspection = Inspection::open(Standalone {
        bin,
        data: &copy,
        library_path: &library_path,
        parameters: control.parameters(),
    })?;
    context.step("checking the databases");
    let scan = || DataFiles::scan(&copy, &|_| true).map_err(explain);
    let mut original = staged.original.map_or_else(scan, Ok)?;
    if Some(original.marks.end) < control.stopped_standby_position() {
        return Err(damaged("the standby's WAL ends before the position that its pages have reached").into());
    }
    original.require_transaction_status().map_err(explain)?;
    let ((origins_count, setting), origins_max) = (
        settings::origins(&original.blobs, &control),
        pg_slots::config::SLOTS_MAX,
    );
    require!(origins_count <= origins_max || pg_settings::refusal(setting).is_none(), LimitExceeded,
        "the source has {origins_count} subscriptions or other replication origins, and a cluster has at most {origins_max}";
        "drop some of them in the source");
    inspection.prepare_databases(&original, &preloaded)?;
    warnings.extend(inspection.add_administrator(&layout.password()?, !is_recovered)?);
    let mut files = scan()?;
    if is_recovered {
        files.unlogged.clear();
    } else {
        original.paged.append(&mut files.paged);
        (files.paged, files.unlogged) = (original.paged, original.unlogged);
    }
    for (oid, location) in staged.locations {
        files
            .blobs
            .entry(blob::tablespace(oid))
            .and_modify(|value| *value = location.into());
    }
    files.begin_new_log();
    Ok(files)
}

/// Writes the cluster's `pg_hba.conf`. Only the first cluster's allowed networks were named together with the import.
fn bring_rules(layout: &Layout, rules: &LoginRules) -> Result<()> {
    let network = layout.network()?;
    let file = rules.file(network.is_remote() && !layout.is_home());
    write_atomically(&layout.directory().join(AUTHENTICATION[0]), file.as_bytes())?;
    engines::of(EngineName::Postgresql)
        .prepare_remote_access(layout, &network)
        .map(drop)
}

/// Writes the cluster's `postgresql.conf`, and returns the libraries that it preloads.
fn bring_settings(context: &Context<'_>, layout: &Layout, config: &InstanceConfig, lines: &str) -> Result<String> {
    let (directory, first_files) = (layout.directory(), engines::of(EngineName::Postgresql).first_files());
    let usual: String = first_files
        .iter()
        .filter(|(name, _)| *name == SETTINGS)
        .map(|(_, text)| *text)
        .collect();
    write_atomically(
        &directory.join(SETTINGS),
        format!("{usual}\n# From the imported server.\n{lines}").as_bytes(),
    )?;
    let files = SettingsFiles::read(directory);
    let preloaded = settings_check::check(
        config.programs(),
        directory,
        &files,
        &scratch(layout).join("settings"),
        Depth::Syntax,
    );
    let preloaded = preloaded.map_err(|error| {
        error!(InvalidConfiguration, "PostgreSQL on this host does not accept the source's settings:\n{error}";
            "install what is missing, such as a locale, or change the setting in the source")
    })?;
    propagation::distribute(context, layout)?;
    let of_sessions = files
        .find("session_preload_libraries")
        .map_or("", |setting| &setting.value);
    Ok(format!("{preloaded},{of_sessions}"))
}

async fn fill_volume(config: &InstanceConfig, files: DataFiles, progress: &dyn Fn(u64)) -> Result<VolumeDescriptor> {
    let (instance, sizes) = (
        config.instance().map_err(anyhow::Error::msg)?,
        Vec::from_iter(files.forks().into_values()),
    );
    let mut progress = |pages_count| {
        crash_point("import-sending");
        progress(pages_count * PAGE_BYTES as u64);
    };
    let filling = compute::creation::import(
        &instance,
        config.major.engine_id(),
        &sizes,
        |catalog| files.into_contents(catalog),
        &mut progress,
    );
    Ok(filling.await.map_err(|ended| match ended {
        Ended::Refused(why) => damaged(&why),
        ended => error!(Unavailable, "the volume cannot be filled: {ended}"; "an import needs all its storage nodes, and space on their disks"),
    })?)
}

fn copy_unlogged(files: Vec<PagedFile>, data: &Path, progress: &dyn Fn(u64)) -> std::io::Result<()> {
    let mut done = 0;
    for file in files {
        let mut copy = staging::create(&data.join(&file.name))?;
        for piece in file.pieces(false) {
            let (_, pages) = piece?;
            copy.write_all(&pages)?;
            done += pages.len() as u64;
            progress(done);
        }
    }
    Ok(())
}
