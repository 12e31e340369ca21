//! `borealis password`.

use std::io::{IsTerminal, Read};
use std::process::ExitCode;

use anyhow::{Context, Result, ensure};
use clap::Subcommand;

use super::connection_string::ConnectionString;
use super::done;
use crate::output;
use cluster_config::layout::{Cluster, Layout};
use cluster_config::setup;
use cluster_config::surface::order::{Order, Password, Verb};

const PASSWORD_BYTES_MAX: usize = 256;

const RESET_HELP: &str = "\
This needs no login and no restart. The account (postgres, or admin in MariaDB) is created if it was dropped or renamed, gets
all privileges, and is no longer locked or expired. Open sessions continue.

Examples:
  borealis password reset                    a new random password
  borealis password reset --keep             after a dump or a backtrack has changed the account
  borealis password reset --stdin < FILE";

/// What `borealis password` does.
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
        /// Print JSON, as `connection-string --json` does.
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
pub fn run(layout: &Layout, PasswordCommand::Reset { keep, stdin, json }: PasswordCommand) -> Result<ExitCode> {
    Cluster::load(layout)?;
    let password = match (keep, stdin) {
        (true, _) => layout.password()?,
        (_, true) => {
            ensure!(
                !std::io::stdin().is_terminal(),
                "a terminal would show the password\nhint:  pass it through a pipe or from a file"
            );
            read_password(std::io::stdin())?
        }
        _ => setup::random_password()?,
    };
    let order = Order {
        password: Some(Password(password)),
        ..Order::new(Verb::PasswordReset, "")
    };
    let message = done(layout, &order)?;
    let connection = ConnectionString::of(layout, "cluster")?;
    match json {
        true => output::json(&connection)?,
        false => println!("{message}\ncluster endpoint: {}", connection.url),
    }
    Ok(ExitCode::SUCCESS)
}

fn read_password(input: impl Read) -> Result<String> {
    let text = std::io::read_to_string(input.take(2 * PASSWORD_BYTES_MAX as u64)).context("read the password")?;
    let password = text.trim_end_matches(['\r', '\n']);
    ensure!(
        (1..=PASSWORD_BYTES_MAX).contains(&password.len())
            && !password.contains(char::is_control)
            && password == password.trim(),
        "this cannot be a password\nhint:  give one line of 1 to {PASSWORD_BYTES_MAX} bytes, without control characters or surrounding blanks"
    );
    Ok(password.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_taken_exactly_or_refused() {
        assert_eq!(read_password("it's @ \\ö\r\n".as_bytes()).unwrap(), "it's @ \\ö");
        for input in ["", "\n", " a", "a ", "a\nb", "a\0", &"a".repeat(PASSWORD_BYTES_MAX + 1)] {
            assert!(read_password(input.as_bytes()).is_err(), "{input:?}");
        }
    }
}
