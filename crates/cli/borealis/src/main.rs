//! The program `borealis`. It links the command line, the daemons and the engines' libraries into one file.

mod backend;

use std::process::ExitCode;

use cluster_config::engines::Libraries;

const LIBRARIES: Libraries = Libraries {
    postgresql: [
        shipped_library::bytes!(borealis_postgresql_15, Pg_magic_func),
        shipped_library::bytes!(borealis_postgresql_16, Pg_magic_func),
        shipped_library::bytes!(borealis_postgresql_17, Pg_magic_func),
        shipped_library::bytes!(borealis_postgresql_18, Pg_magic_func),
    ],
    mariadb: shipped_library::bytes!(borealis_mariadb),
    mysql: shipped_library::bytes!(borealis_mysql),
};

fn main() -> ExitCode {
    command_line::main(build_version::text!(), &backend::Local { libraries: LIBRARIES })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_carries_all_libraries() {
        assert!(LIBRARIES.postgresql.iter().any(|one| one.starts_with(b"\x7fELF")));
        assert!(LIBRARIES.mariadb.starts_with(b"\x7fELF"));
        assert!(LIBRARIES.mysql.starts_with(b"\x7fELF"));
    }
}
