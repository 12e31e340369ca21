//! Gives the library the server's [lineage](pg_session::lineage), from which it decides whether a session of another volume continues.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::{fs, io};

use compute::topology::Topology;
use compute::{Ended, broken};
use pg_session::lineage;
use server_user::impersonate;

/// The file exists only while the cluster is a member of a global database.
pub(crate) struct LineageFile {
    path: PathBuf,
    topology: Rc<Topology>,
    written: Option<String>,
}

impl LineageFile {
    /// Replaces what an earlier server has left in this data directory.
    pub(crate) fn create(data: &Path, topology: Rc<Topology>) -> Result<LineageFile, Ended> {
        let mut file = LineageFile {
            path: data.join(lineage::FILE),
            topology,
            written: None,
        };
        file.write(file.current())?;
        Ok(file)
    }

    /// Writes the file again if the lineage has changed.
    pub(crate) fn refresh(&mut self) -> Result<(), Ended> {
        let current = self.current();
        if current == self.written {
            Ok(())
        } else {
            self.write(current)
        }
    }

    fn current(&self) -> Option<String> {
        let (database_id, epochs) = self.topology.last_failovers()?;
        Some(lineage::name(&database_id, epochs.map(units::Epoch::raw)))
    }

    fn write(&mut self, name: Option<String>) -> Result<(), Ended> {
        let next = self.path.with_extension("next");
        let written = impersonate(|| match &name {
            Some(name) => fs::write(&next, name).and_then(|()| fs::rename(&next, &self.path)),
            None => match fs::remove_file(&self.path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                removed => removed,
            },
        });
        written.map_err(|error| broken(lineage::FILE, &error))?;
        self.written = name;
        Ok(())
    }
}
