//! The program `borealis`. It links the command line, the daemons and the engines' libraries into one file.

mod backend;

use std::process::ExitCode;

use cluster_config::engines::Libraries;

const LIBRARIES: Libraries = Libraries {
    postgresql: [shipped_library::bytes!(borealis_postgresql), &[], &[], &[]],
    mariadb: shipped_library::bytes!(borealis_mariadb),
};

fn main() -> ExitCode {
    command_line::main(build_version::text!(), &backend::Local { libraries: LIBRARIES })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_program_carries_both_libraries() {
        assert!(LIBRARIES.postgresql[0].starts_with(b"\x7fELF"));
        assert!(LIBRARIES.mariadb.starts_with(b"\x7fELF"));
    }
}
