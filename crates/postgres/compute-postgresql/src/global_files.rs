//! The files of a data directory from which the library learns the server's [lineage], and whether an RPO is set.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use compute::topology::Topology;
use compute::{Ended, broken};
use pg_session::lineage;
use server_user::impersonate;

/// The name of each file, and its content if it exists.
type Contents = [(&'static str, Option<String>); 2];

/// The files exist only while the cluster is a member of a global database.
pub(crate) struct GlobalFiles {
    data: PathBuf,
    topology: Rc<Topology>,
    written: Option<Contents>,
}

impl GlobalFiles {
    /// Replaces what an earlier server has left in this data directory.
    pub(crate) fn create(data: &Path, topology: Rc<Topology>) -> Result<GlobalFiles, Ended> {
        let mut files = GlobalFiles {
            data: data.to_owned(),
            topology,
            written: None,
        };
        files.refresh()?;
        Ok(files)
    }

    /// Writes the files again if one has changed.
    pub(crate) fn refresh(&mut self) -> Result<(), Ended> {
        let current = self.current();
        if self.written.as_ref() != Some(&current) {
            for (name, content) in &current {
                impersonate(|| replace(&self.data.join(name), content.as_deref()))
                    .map_err(|error| broken(name, &error))?;
            }
            self.written = Some(current);
        }
        Ok(())
    }

    fn current(&self) -> Contents {
        let failovers = self.topology.last_failovers();
        let name = failovers.map(|(database_id, epochs)| lineage::name(&database_id, epochs.map(units::Epoch::raw)));
        [
            (lineage::FILE, name),
            (lineage::RPO_FILE, self.topology.has_rpo().then(String::new)),
        ]
    }
}

fn replace(path: &Path, content: Option<&str>) -> io::Result<()> {
    let next = path.with_extension("next");
    match content {
        Some(content) => fs::write(&next, content).and_then(|()| fs::rename(&next, path)),
        None => match fs::remove_file(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        },
    }
}
