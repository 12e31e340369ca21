//! File numbers that are used again: a cluster whose object ids are nearly at their end, and whose first ones belong to early tables.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::POSTGRESQL_BIN;

/// Where object ids of users begin.
const FIRST: u32 = 16384;

/// PostgreSQL's programs, made in `folder`, with an `initdb` that also runs these statements, each in its database, and leaves
/// `next` as the next object id.
pub fn programs_with_early_tables(folder: &Path, early: &[(&str, &str)], next: u32) -> Result<PathBuf> {
    let programs = folder.join("programs");
    fs::create_dir(&programs)?;
    for program in fs::read_dir(POSTGRESQL_BIN)? {
        let program = program?;
        if program.file_name() != "initdb" {
            symlink(program.path(), programs.join(program.file_name()))?;
        }
    }
    let mut script = format!(
        "#!/bin/bash
set -e
{POSTGRESQL_BIN}/initdb \"$@\"
data=${{!#}}
{POSTGRESQL_BIN}/pg_resetwal -f -o {FIRST} -D \"$data\"
"
    );
    // A server without a postmaster is in one database as long as it runs, and takes a statement a line.
    for statements in early.chunk_by(|(one, _), (next, _)| one == next) {
        let single = format!("{POSTGRESQL_BIN}/postgres --single -F -D \"$data\"");
        script += &format!("{single} {} <<'END'\n", statements[0].0);
        for (_, statement) in statements {
            script += &format!("{}\n", statement.replace('\n', " "));
        }
        script += "END\n";
    }
    script += &format!("{POSTGRESQL_BIN}/pg_resetwal -f -o {next} -D \"$data\"\n");
    let initdb = programs.join("initdb");
    fs::write(&initdb, script)?;
    fs::set_permissions(&initdb, PermissionsExt::from_mode(0o755))?;
    Ok(programs)
}
