//! Clusters whose object IDs or transaction IDs are about to wrap around.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::postgresql_bin;

/// Where object ids of users begin.
const FIRST: u32 = 16384;

/// PostgreSQL's programs, made in `folder`, with an `initdb` that also runs these statements, each in its database, and leaves
/// `next` as the next object id.
pub fn programs_with_early_tables(folder: &Path, early: &[(&str, &str)], next: u32) -> Result<PathBuf> {
    let script = reset(&format!("-o {FIRST}")) + &single_user(early) + &reset(&format!("-o {next}"));
    programs_with_script(folder, &script)
}

/// PostgreSQL's programs, made in `folder`, with an `initdb` that leaves about 32,000 transaction IDs before 2^32.
pub fn programs_before_transaction_wraparound(folder: &Path) -> Result<PathBuf> {
    // Each stride is less than half of the circle and follows a freeze, or the oldest rows would come to lie in the future.
    // It ends at the start of a page of `pg_xact`, which the first transaction creates.
    let first = "SELECT pg_current_xact_id()";
    let freeze = ["template0", "template1", "postgres"].map(|name| [(name, first), (name, "VACUUM FREEZE")]);
    let freeze = single_user(freeze.as_flattened());
    let strides = [0x6000_0000, 0xC000_0000, 0xFFFF_8000_u32].map(|next| reset(&format!("-x {next}")) + &freeze);
    programs_with_script(folder, &(freeze + &strides.concat()))
}

fn reset(options: &str) -> String {
    format!("{}/pg_resetwal -f {options} -D \"$data\"\n", postgresql_bin())
}

/// A server without a postmaster is in one database as long as it runs, and takes a statement a line.
fn single_user(statements: &[(&str, &str)]) -> String {
    let mut script = String::new();
    for statements in statements.chunk_by(|(one, _), (next, _)| one == next) {
        let single = format!("{}/postgres --single -F -D \"$data\"", postgresql_bin());
        script += &format!("{single} {} <<'END'\n", statements[0].0);
        for (_, statement) in statements {
            script += &format!("{}\n", statement.replace('\n', " "));
        }
        script += "END\n";
    }
    script
}

/// The script runs after the real `initdb`, and finds the data directory in `$data`.
fn programs_with_script(folder: &Path, script: &str) -> Result<PathBuf> {
    let programs = folder.join("programs");
    fs::create_dir(&programs)?;
    for program in fs::read_dir(postgresql_bin())? {
        let program = program?;
        if program.file_name() != "initdb" {
            symlink(program.path(), programs.join(program.file_name()))?;
        }
    }
    let script = format!(
        "#!/bin/bash\nset -e\n{}/initdb \"$@\"\ndata=${{!#}}\n{script}",
        postgresql_bin()
    );
    let initdb = programs.join("initdb");
    fs::write(&initdb, script)?;
    fs::set_permissions(&initdb, PermissionsExt::from_mode(0o755))?;
    Ok(programs)
}
