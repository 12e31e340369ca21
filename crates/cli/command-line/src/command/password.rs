//! `borealis password`.

use std::io::{IsTerminal, Read};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Subcommand;
use control_api::instances::{NewPassword, PASSWORD_BYTES_MAX, ResetPassword};
use control_api::{error, require};

use crate::session::Session;

const RESET_HELP: &str = "\
This needs no login and no restart. The account (postgres, or admin in MariaDB) is created if it was dropped or renamed, gets
all privileges, and is no longer locked or expired. Open sessions continue. --json prints the same fields as
`borealis connection-string --json`.

Examples:
  borealis password reset                    a new random password
  borealis password reset --keep             after a dump or a backtrack has changed the account
  borealis password reset --stdin < FILE";

/// The subcommands of `borealis password`.
#[derive(Subcommand)]
pub enum PasswordCommand {
    /// Give the administrator's account a new password, and restore its access.
    #[command(after_help = RESET_HELP)]
    Reset {
        /// Set the stored password again instead of a new one.
        #[arg(long, conflicts_with = "stdin")]
        keep: bool,
        /// Read the new password from a pipe or a file on standard input.
        #[arg(long)]
        stdin: bool,
    },
}

/// Runs the command.
pub fn run(session: &Session, PasswordCommand::Reset { keep, stdin }: PasswordCommand) -> Result<ExitCode> {
    let password = match (keep, stdin) {
        (true, _) => NewPassword::Stored,
        (_, true) => {
            require!(!std::io::stdin().is_terminal(), InvalidArgument, "a terminal would show the password";
                "pass it through a pipe or from a file");
            NewPassword::Given(read_password(std::io::stdin())?)
        }
        _ => NewPassword::Random,
    };
    session.run(ResetPassword { password }, |reset| {
        println!("the password is reset\ncluster endpoint: {}", reset.url);
    })
}

/// Reads more than the longest password, so that a longer one is refused rather than truncated.
fn read_password(input: impl Read) -> Result<String> {
    let text = std::io::read_to_string(input.take(2 * PASSWORD_BYTES_MAX as u64))
        .context(error!(InvalidArgument, "cannot read the password"))?;
    Ok(text.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_line_ending_is_removed() {
        assert_eq!(read_password(" it's @ \\ö \r\n".as_bytes()).unwrap(), " it's @ \\ö ");
        let long = "a".repeat(PASSWORD_BYTES_MAX + 1);
        assert_eq!(read_password(long.as_bytes()).unwrap(), long);
    }
}
