//! `borealis password`.

use std::io::{IsTerminal, Read};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::Subcommand;
use control_api::instances::{NewPassword, PASSWORD_BYTES_MAX, ResetPassword, SetMasterUser};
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

const MASTER_HELP: &str = "\
The password is read from a pipe or a file on standard input. The account gets all privileges, like the master user of a
cluster that the AWS API has created. This needs no login, and open sessions continue.

Examples:
  borealis password set-master app --database shop < FILE";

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
    /// Create an account with all privileges, or set its password.
    #[command(after_help = MASTER_HELP)]
    SetMaster {
        /// The account's name.
        name: String,
        /// Also create this database, unless it exists.
        #[arg(long, value_name = "NAME")]
        database: Option<String>,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: PasswordCommand) -> Result<ExitCode> {
    match command {
        PasswordCommand::Reset { keep, stdin } => {
            let password = match (keep, stdin) {
                (true, _) => NewPassword::Stored,
                (_, true) => NewPassword::Given(piped_password()?),
                _ => NewPassword::Random,
            };
            session.run(ResetPassword { password }, |reset| {
                println!("the password is reset\ncluster endpoint: {}", reset.url);
            })
        }
        PasswordCommand::SetMaster { name, database } => {
            let request = SetMasterUser {
                name,
                password: piped_password()?,
                database,
            };
            session.run(request, |user| println!("the password of {} is set", user.name))
        }
    }
}

fn piped_password() -> Result<String> {
    require!(!std::io::stdin().is_terminal(), InvalidArgument, "a terminal would show the password";
        "pass it through a pipe or from a file");
    read_password(std::io::stdin())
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
