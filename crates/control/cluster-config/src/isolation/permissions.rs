//! What an isolated server may reach in the directory.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use cluster_records::files::make_folder;
use cluster_records::layout::{Cluster, Layout};
use compute_postgresql::config::CERTIFICATES_FOLDER;
use control_api::engine::EngineName;
use server_user::acl::{self, Grantee, Permission};
use server_user::library::UNMAPPED_ID;
use server_user::{ServerUser, ownership};

use crate::engines;
use crate::settings_bundle::{Purpose, is_free};
use crate::setup::configuration;

/// The folders of a cluster through which its servers pass.
const SEARCHED_FOLDERS: [&str; 3] = ["config", "log", "run"];

/// Makes everything private that a server could otherwise open by its name. The daemons' umask does the same for new files.
pub(super) fn close_to_others(home: &Layout) -> Result<()> {
    let mut folders = vec![home.directory().join("clusters")];
    for (layout, _) in home.clusters()? {
        let names = SEARCHED_FOLDERS.iter().chain(&["", CERTIFICATES_FOLDER]);
        folders.extend(names.map(|name| layout.directory().join(name)));
    }
    // A storage node may be on another disk. One whose settings cannot be read does not run on this host.
    let host = Cluster::load(home)?;
    let nodes = host
        .storage
        .iter()
        .flat_map(|node| configuration::of_storage(home, &host, &node.name));
    folders.extend(nodes.map(|node| node.directory));
    for folder in folders {
        // A failed disk must not keep the host from starting, and a server cannot read it either.
        for path in entries(&folder).unwrap_or_default().iter().chain([&folder]) {
            if let Ok(file) = path.metadata()
                && file.uid() == rustix::process::geteuid().as_raw()
                && file.mode() & 0o007 != 0
                && (file.is_dir() || !path.is_symlink())
            {
                let closed = fs::set_permissions(path, PermissionsExt::from_mode(file.mode() & !0o007));
                match closed {
                    Err(error) if error.kind() == ErrorKind::ReadOnlyFilesystem => {}
                    closed => unless_missing(closed, path)?,
                }
            }
        }
    }
    Ok(())
}

/// Gives the server its instance's folder. It also gets those of the other instances, whose data directories it may take over.
/// Only an operator can make such a folder a link, so a final `.` follows it.
pub(super) fn prepare_instance(layout: &Layout, engine: EngineName, name: &str, user: ServerUser) -> Result<()> {
    let own = layout.instances_folder().join(name);
    make_folder(&own)?;
    for folder in entries(&layout.instances_folder())? {
        if folder
            .metadata()
            .is_ok_and(|found| ![user.id(), UNMAPPED_ID].contains(&found.uid()))
        {
            let given = fs::set_permissions(&folder, PermissionsExt::from_mode(0o700))
                .and_then(|()| ownership::give_folder_to_server(&folder.join("."), user));
            unless_missing(given, &folder)?;
        }
        // The daemons' user keeps its access to the server's Unix socket, also outside the namespace.
        grant(&folder, Grantee::Daemons, Permission::All)?;
    }
    unless_missing(server_user::hand_over(&own.join(".")), &own)?;
    open_folders(layout, engine, user)
}

fn open_folders(layout: &Layout, engine: EngineName, user: ServerUser) -> Result<()> {
    let (home, directory, server) = (layout.home(), layout.directory(), Grantee::Server(user));
    for name in ["", "clusters", "lib"] {
        grant(&home.directory().join(name), Grantee::AllServers, Permission::Search)?;
    }
    for library in entries(&home.directory().join("lib"))? {
        let files = if library.is_dir() {
            grant(&library, Grantee::AllServers, Permission::Search)?;
            entries(&library)?
        } else {
            vec![library]
        };
        for file in files {
            grant(&file, Grantee::AllServers, Permission::Read)?;
        }
    }
    if !layout.is_home() {
        grant(directory, server, Permission::Search)?;
    }
    for name in SEARCHED_FOLDERS {
        grant(&directory.join(name), server, Permission::Search)?;
    }
    for log in crate::engines::of(engine).query_logs() {
        let path = directory.join(log);
        let created = File::options().append(true).create(true).open(&path);
        created.with_context(|| format!("create {}", path.display()))?;
        grant(&path, server, Permission::ReadWrite)?;
    }
    grant(&layout.instances_folder(), server, Permission::List)
}

/// Opens the settings files in the cluster's directory to its server, with the files there that they refer to. Fails if it cannot
/// read an included file, because both engines may skip such a file silently.
pub(super) fn share_settings(layout: &Layout, engine: EngineName, user: ServerUser) -> Result<()> {
    open_folders(layout, engine, user)?;
    let (directory, bundle) = (
        layout.directory(),
        engines::of(engine).settings_files(layout, Purpose::Clone)?,
    );
    for (name, kind) in bundle.opened_by_server() {
        let grantee = match name {
            _ if name.starts_with(CERTIFICATES_FOLDER) => Some(Grantee::AllServers),
            _ if is_free(name) || engines::own_files(engine).any(|own| name == Path::new(own)) => {
                Some(Grantee::Server(user))
            }
            _ => None,
        };
        let path = directory.join(name);
        if let Some(grantee) = grantee {
            for folder in path.ancestors().skip(1).take_while(|folder| *folder != directory) {
                grant(folder, grantee, Permission::Search)?;
            }
            grant(
                &path,
                grantee,
                if kind.is_folder() {
                    Permission::List
                } else {
                    Permission::Read
                },
            )?;
        }
        let is_denied = || File::open(&path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        ensure!(
            !(kind.is_settings() && server_user::impersonate(is_denied)),
            "the database server runs as user {0} and may not read {1}: allow that, for example with `setfacl -m u:{0}:rX`, or run \
             `borealis config set isolation off`",
            user.id(),
            path.display()
        );
    }
    Ok(())
}

/// The paths in a folder, which may be missing.
pub(super) fn entries(folder: &Path) -> Result<Vec<PathBuf>> {
    match fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect()) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        paths => paths.with_context(|| format!("list {}", folder.display())),
    }
}

fn grant(path: &Path, grantee: Grantee, permission: Permission) -> Result<()> {
    unless_missing(acl::grant(path, grantee, permission), path)
}

fn unless_missing(changed: io::Result<()>, path: &Path) -> Result<()> {
    match changed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        changed => changed.with_context(|| format!("set the permissions of {}", path.display())),
    }
}
