//! `borealis password`.

use std::io::{IsTerminal, Read};
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use control_api::instances::{
    GetPasswordSchedule, MasterPrivileges, NewPassword, PASSWORD_BYTES_MAX, PasswordSchedule, ResetPassword,
    RotatePassword, SetMasterUser, SetPasswordSchedule,
};
use control_api::time::shown;
use control_api::{error, require};

use super::values;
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
The password is read from a pipe or a file on standard input. The account gets all privileges, or with --restricted
those of a master user from the AWS API. This needs no login, and open sessions continue.

Examples:
  borealis password set-master app --database shop < FILE";

const ROTATE_HELP: &str = "\
The new password is stored once every instance accepts it. The previous one works until its grace period ends, and open
sessions continue. --grace applies to this rotation, and with --every also to later ones.

Examples:
  borealis password rotate
  borealis password rotate --every 30d --grace 1h    now, and every 30 days
  borealis password rotate --every off               only turn the schedule off";

const SCHEDULE_HELP: &str = "\
The grace period also applies to a master password that Secrets Manager rotates.

Examples:
  borealis password schedule
  borealis password schedule --every 7d --grace 15min    the first rotation is in 7 days";

/// The options of a rotation and of its schedule.
#[derive(Args)]
pub struct Timing {
    /// How long the previous password still works, from 0 to 30d; initially 1h.
    #[arg(long, value_name = "DURATION", value_parser = grace)]
    grace: Option<u64>,
    /// Rotate at this interval, such as 30d, or off.
    #[arg(long, value_name = "DURATION", value_parser = interval)]
    every: Option<u64>,
}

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
    /// Give the administrator a new random password, with a grace period.
    #[command(after_help = ROTATE_HELP)]
    Rotate(Timing),
    /// Show or change when the password is rotated.
    #[command(after_help = SCHEDULE_HELP)]
    Schedule(Timing),
    /// Create a master user, or set its password.
    #[command(after_help = MASTER_HELP)]
    SetMaster {
        /// The account's name.
        name: String,
        /// Also create this database, unless it exists.
        #[arg(long, value_name = "NAME")]
        database: Option<String>,
        /// Give it no access to the server's files and programs, as in Aurora.
        #[arg(long)]
        restricted: bool,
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
        PasswordCommand::Schedule(Timing {
            grace: None,
            every: None,
        }) => session.run(GetPasswordSchedule, print_schedule),
        PasswordCommand::Schedule(timing) | PasswordCommand::Rotate(timing @ Timing { every: Some(0), .. }) => {
            let change = SetPasswordSchedule {
                every_seconds: timing.every,
                grace_seconds: timing.grace,
            };
            session.run(change, print_schedule)
        }
        PasswordCommand::Rotate(timing) => {
            let request = RotatePassword {
                every_seconds: timing.every,
                grace_seconds: timing.grace,
            };
            session.run(request, |rotated| {
                println!("the password is rotated\ncluster endpoint: {}", rotated.url);
                print_schedule(&rotated.schedule);
            })
        }
        PasswordCommand::SetMaster {
            name,
            database,
            restricted,
        } => {
            let request = SetMasterUser {
                name,
                password: piped_password()?,
                database,
                privileges: if restricted {
                    MasterPrivileges::Restricted
                } else {
                    MasterPrivileges::All
                },
            };
            session.run(request, |user| println!("the password of {} is set", user.name))
        }
    }
}

fn print_schedule(schedule: &PasswordSchedule) {
    let every = schedule
        .every_seconds
        .map(|seconds| format!("every {}", duration(seconds)));
    println!("user:             {}", schedule.user);
    println!("schedule:         {}", every.as_deref().unwrap_or("off"));
    println!("grace period:     {}", duration(schedule.grace_seconds));
    for (label, time) in [
        ("last rotation:", schedule.rotated_at),
        ("grace ends:", schedule.grace_ends_at),
        ("next rotation:", schedule.next_rotation_at),
    ] {
        if let Some(time) = time {
            println!("{label:17} {}", shown(time.0));
        }
    }
    if schedule.is_rotating {
        println!("a rotation is in progress; `borealis events` shows its failures");
    }
}

/// In the largest unit that divides it.
fn duration(seconds: u64) -> String {
    let mut units = [(86_400, "d"), (3600, "h"), (60, "min")].into_iter();
    let (length, unit) = units
        .find(|(length, _)| 0 < seconds && seconds.is_multiple_of(*length))
        .unwrap_or((1, "s"));
    format!("{}{unit}", seconds / length)
}

fn grace(text: &str) -> Result<u64, &'static str> {
    let seconds = if text.trim() == "0" {
        Some(0)
    } else {
        values::seconds(text)
    };
    seconds.ok_or("0, or a duration such as 90s, 30min or 1d")
}

/// Zero stands for `off`.
fn interval(text: &str) -> Result<u64, &'static str> {
    match text.trim().eq_ignore_ascii_case("off") {
        true => Ok(0),
        false => values::seconds(text)
            .filter(|seconds| 0 < *seconds)
            .ok_or("a duration such as 12h or 30d, or off"),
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
