//! `borealis function`: the Lambda functions that SQL may call.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::integrations::{AddFunction, ListFunctions, RemoveFunction};

use super::services::{self, ServiceArguments};
use crate::session::Session;

/// The help of `function`.
pub const HELP: &str = "\
SQL names a registered function, alone or in an ARN. A call is never retried, and a rollback does not undo it.

Examples:
  borealis function add notify --region eu-west-1 --profile production
  borealis function add notify --url http://127.0.0.1:9000 --remote-name function";

/// The subcommands of `borealis function`.
#[derive(Subcommand)]
pub enum FunctionCommand {
    /// List the cluster's Lambda functions.
    List,
    /// Register a function of AWS Lambda, or of a server with its protocol.
    Add {
        /// The name that SQL uses.
        name: String,
        /// Replace the function of this name, with all its options.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        service: Box<ServiceArguments>,
    },
    /// Remove a function's registration.
    Remove {
        /// Its name.
        name: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: FunctionCommand) -> Result<ExitCode> {
    match command {
        FunctionCommand::List => session.run(ListFunctions, |all| services::print("function", all)),
        FunctionCommand::Add { name, replace, service } => {
            let request = AddFunction {
                name,
                service: service.options()?,
                replace,
            };
            session.run(request, |added| {
                services::print("function", std::slice::from_ref(added))
            })
        }
        FunctionCommand::Remove { name } => session.run(RemoveFunction { name }, |removed| {
            println!("function {} is no longer registered", removed.name)
        }),
    }
}
