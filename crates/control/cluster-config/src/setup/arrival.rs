//! A cluster's directory where it has not been before: copied, moved, or restored from a backup.
//!
//! Invariants:
//! - Files that were copied while their cluster ran are never opened by themselves: each is of another moment, and neither journals
//!   nor layers nor the metadata store promise anything then.
//! - A copy has another secret than its original. So neither's daemons ever talk to the other's, whichever of them has which port.

use std::fs::{self, File, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use cluster_records::hosts::{self, Hosts};
use cluster_records::identity::random_hex;
use cluster_records::layout::{Cluster, Layout};
use cluster_records::place::{Place, copied_while_running, mark, shared, unmark};
use supervision::Process;

use super::{FOLDERS, additional, configuration, make_folder, ports, write_secret};

/// Since the cluster was started last, the directory …
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Arrival {
    /// … stayed where it was, whatever its name is.
    None,
    /// … was mounted anew; or this is a snapshot of its file system.
    Mounted,
    /// … was copied.
    Copied,
}

/// Makes the directory ready for daemons, wherever it came from, and brings what an earlier build made to the present format. The
/// cluster has to be stored after that; if anything breaks off before, all of it is done again. `is_trusted`: a person says that
/// the files are of one moment, and nobody else's.
pub fn take_over(layout: &Layout, cluster: &mut Cluster, is_trusted: bool) -> Result<Arrival> {
    let directory = layout.directory();
    // Empty folders are left out by some who copy.
    FOLDERS
        .iter()
        .try_for_each(|folder| make_folder(&directory.join(folder)))?;
    let place = Place::of(directory)?;
    if !cluster.is_movable() {
        bring_up_to_date(layout, cluster, &place, is_trusted)?;
    }
    configuration::forget_directory(layout)?;
    let arrival = Arrival::of(cluster.place, &place);
    let hosts = Hosts::load(layout)?;
    if !is_trusted {
        if let (Some(Hosts { own, .. }), Arrival::Copied) = (&hosts, arrival) {
            control_api::fail!(InvalidState, "{} is a copy of the directory of {own}, and a host must not run twice", directory.display();
                "join with an empty directory; or, if the original was stopped before it was copied and never starts again: `borealis up --trust-copy`");
        }
        if !copied_while_running(&folders_of_data(layout, cluster)?)?.is_empty() {
            bail!(torn(directory));
        }
        if arrival == Arrival::Copied {
            refuse_shared(layout, cluster)?;
        }
    }
    if arrival != Arrival::None {
        refuse_in_use(layout, cluster)?;
        tracing::info!(?arrival, "directory.settle");
        // Pid files, sockets, and who the writer was.
        clear(&directory.join("run"))?;
        restore_rights(layout)?;
        // All hosts share the secret.
        if hosts.is_none() {
            write_secret(&layout.cluster_secret_file(), &random_hex(32)?)?;
        }
    }
    for (layout, further) in layout.clusters()?.into_iter().skip(1) {
        take_further_over(&layout, further, arrival)?;
    }
    cluster.place = Some(place);
    // Version 4 names the engine in the volume's descriptor and in each segment's state. The daemons add that with their next write.
    // Version 5 may have further clusters, layers that several segments name, and images beside deltas: nothing that is there changes.
    // Version 6 has the desired state in the metadata store: `desired::adopt` completes that migration.
    // Version 8 may have compressed batches and divided records. Nothing that is there changes.
    cluster.raise_format();
    Ok(arrival)
}

fn take_further_over(layout: &Layout, mut cluster: Cluster, arrival: Arrival) -> Result<()> {
    additional::prepare(layout)?;
    if arrival != Arrival::None {
        clear(&layout.directory().join("run"))?;
        restore_rights(layout)?;
    }
    if arrival == Arrival::Copied {
        if ports::is_taken(cluster.port) {
            cluster.port = ports::next(&cluster)?;
        }
        ports::replace_taken_endpoints(&mut cluster)?;
    }
    let runs = |name: &str| Process::from_file(&layout.pid_file(name), layout.directory()).is_some();
    ports::replace_taken(&mut cluster, runs)?;
    cluster.raise_format();
    cluster.store(layout)
}

impl Arrival {
    fn of(before: Option<Place>, now: &Place) -> Arrival {
        match before {
            Some(before) if before == *now => Arrival::None,
            Some(before) if before.is_same_file(now) => Arrival::Mounted,
            _ => Arrival::Copied,
        }
    }
}

/// A cluster of version 2: the settings of its daemons name the directory that it was made in. The cluster's file is stored first:
/// from then on earlier builds refuse it, and this one understands those settings with and without what is to go.
fn bring_up_to_date(layout: &Layout, cluster: &mut Cluster, place: &Place, is_trusted: bool) -> Result<()> {
    let earlier = configuration::earlier_directory(layout)?;
    // Nothing has that path any more, perhaps.
    let before = earlier.and_then(|earlier| Place::of(&earlier).ok());
    // There are no marks, but an agent that ends in order takes its pid file along.
    let seems_torn = Arrival::of(before, place) == Arrival::Copied && layout.pid_file("agent").exists();
    if seems_torn && !is_trusted {
        bail!(torn(layout.directory()));
    }
    cluster.place = before;
    cluster.raise_format();
    cluster.store(layout)
}

/// Says that the control process writes from now on: a program that copies the directory meanwhile gets files of different moments. Storage
/// nodes have marks of their own, since one that is down may be moved to another disk.
pub fn mark_running(layout: &Layout) -> Result<()> {
    let control = layout.metadata_file().parent().map(Path::to_owned);
    for folder in [layout.directory().to_owned()].into_iter().chain(control) {
        make_folder(&folder)?;
        mark(&folder)?;
    }
    Ok(())
}

/// Says that a storage node writes from now on.
pub fn mark_storage_running(layout: &Layout, cluster: &Cluster, name: &str) -> Result<()> {
    let folder = configuration::of_storage(layout, cluster, name)?.directory;
    make_folder(&folder)?;
    mark(&folder)
}

/// Says that a storage node has ended and stays down: its folder may be copied.
pub fn mark_storage_at_rest(layout: &Layout, cluster: &Cluster, name: &str) -> Result<()> {
    unmark(&configuration::of_storage(layout, cluster, name)?.directory)
}

/// Says that nobody writes any more: the directory may be copied, if it is no torn copy itself.
pub fn mark_at_rest(layout: &Layout, cluster: &Cluster) -> Result<()> {
    let folders = folders_of_data(layout, cluster)?;
    folders.iter().try_for_each(|folder| unmark(folder))
}

/// The folders that daemons write to for good.
fn folders_of_data(layout: &Layout, cluster: &Cluster) -> Result<Vec<PathBuf>> {
    let control = layout.metadata_file().parent().map(Path::to_owned);
    let mut folders = vec![layout.directory().to_owned()];
    folders.extend(control);
    let hosts = Hosts::load(layout)?;
    for node in cluster
        .storage
        .iter()
        .filter(|node| hosts::is_local(hosts.as_ref(), &node.host))
    {
        folders.push(configuration::of_storage(layout, cluster, &node.name)?.directory);
    }
    Ok(folders)
}

fn torn(directory: &Path) -> control_api::Error {
    control_api::error!(InvalidState,
        "{} was copied while its cluster ran: its files are of different moments, and no database", directory.display();
        "stop the original with `borealis down`, and copy it again. If the files are consistent all the same, because they come \
         from a snapshot of the whole file system, or nothing ran any more: `borealis up --trust-copy`")
}

/// Refuses a copy that would write to files of its original.
fn refuse_shared(layout: &Layout, cluster: &Cluster) -> Result<()> {
    let directory = layout.directory();
    let folders = folders_of_data(layout, cluster)?;
    let inside = fs::canonicalize(directory).with_context(|| format!("find {}", directory.display()))?;
    for folder in &folders {
        let is_elsewhere = |folder: &PathBuf| !folder.starts_with(&inside);
        if let Some(folder) = fs::canonicalize(folder).ok().filter(is_elsewhere) {
            control_api::fail!(InvalidState, "{} was copied, but not {}, where a part of its data is", directory.display(), folder.display(); "copy that, too, and name the copy in {}; or, if \
                 nobody else uses it: `borealis up --trust-copy`", directory.join("config").display());
        }
    }
    let names = ["metadata.redb", "node.json"];
    let files = folders.iter().flat_map(|folder| names.map(|name| folder.join(name)));
    if let Some(file) = shared(files) {
        control_api::fail!(InvalidState, "{} is in another directory, too: a copy of hard links changes with its original", file.display(); "copy the files themselves, \
             as `cp -a` does");
    }
    Ok(())
}

/// Refuses to touch what processes work with that cannot be seen from here: those of another container, or of another host.
fn refuse_in_use(layout: &Layout, cluster: &Cluster) -> Result<()> {
    let nodes = folders_of_data(layout, cluster)?
        .into_iter()
        .map(|folder| folder.join("node.json"));
    for file in nodes.chain([layout.agent_lock()]) {
        match File::open(&file) {
            Ok(opened) if opened.try_lock().is_err() => {
                control_api::fail!(InvalidState, "the cluster in {} is in use: a process that cannot be seen from here holds {}", layout.directory().display(), file.display(); "stop it where it was started")
            }
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("open {}", file.display()));
            }
            _ => {}
        }
    }
    Ok(())
}

/// As they were made: not everybody who copies files copies their rights, and PostgreSQL refuses a data directory that others read.
fn restore_rights(layout: &Layout) -> Result<()> {
    let instances = layout.directory().join("instances");
    let mut own = vec![
        (layout.directory().to_owned(), 0o700),
        (layout.secret_file("password"), 0o600),
    ];
    for instance in fs::read_dir(&instances).with_context(|| format!("list {}", instances.display()))? {
        // A server may have replaced its data directory with a link, and an isolated one owns it after a crash.
        let data = instance?.path().join("data");
        if data
            .symlink_metadata()
            .is_ok_and(|found| found.is_dir() && found.permissions().mode() & 0o777 != 0o700)
        {
            own.push((data, 0o700));
        }
    }
    for (path, mode) in own {
        match fs::set_permissions(&path, Permissions::from_mode(mode)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("set the rights of {}", path.display()));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Removes everything in a folder, and follows no symbolic link.
fn clear(folder: &Path) -> Result<()> {
    for entry in fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))? {
        let path = entry?.path();
        let removed = if path.symlink_metadata()?.is_dir() {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
        };
        removed.with_context(|| format!("remove {}", path.display()))?;
    }
    Ok(())
}
