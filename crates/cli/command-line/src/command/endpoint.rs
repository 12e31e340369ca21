//! `borealis endpoint`: lists the endpoints, and adds and removes custom ones.

use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::instances::{AddEndpoint, Endpoint, ListEndpoints, RemoveEndpoint};

use crate::session::Session;

/// The help of `endpoint`.
pub const HELP: &str = "\
A custom endpoint keeps its port and its instances, even when their roles change.

Examples:
  borealis endpoint add reports reader-2 reader-3
  borealis endpoint add web --except reader-2 reader-3";

/// The subcommands of `borealis endpoint`.
#[derive(Subcommand)]
pub enum EndpointCommand {
    /// List all endpoints.
    List,
    /// Add a custom endpoint, which distributes new connections among some instances.
    Add {
        /// Its name, of letters, digits, `-` and `_`.
        name: String,
        /// Its instances, such as reader-1 reader-2.
        #[arg(value_name = "INSTANCE", value_delimiter = ',', required_unless_present = "except")]
        instances: Vec<String>,
        /// Use all instances except the named ones, including the writer and instances that are added later.
        #[arg(long)]
        except: bool,
    },
    /// Remove a custom endpoint. Its open sessions continue.
    Remove {
        /// Its name.
        name: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: EndpointCommand) -> Result<ExitCode> {
    match command {
        EndpointCommand::List => session.run(ListEndpoints, |endpoints| endpoints.iter().for_each(print_row)),
        EndpointCommand::Add {
            name,
            instances,
            except,
        } => {
            let request = AddEndpoint {
                name,
                instances,
                is_exclusion: except,
            };
            session.run(request, |added| println!("endpoint {}: {}", added.name, added.url))
        }
        EndpointCommand::Remove { name } => session.run(RemoveEndpoint { name }, |removed| {
            println!("endpoint {} is removed", removed.name);
        }),
    }
}

fn print_row(endpoint: &Endpoint) {
    let members = match endpoint.name.as_str() {
        "cluster" => "the writer".to_owned(),
        "reader" => "the readers".to_owned(),
        _ => endpoint.instances.join(", "),
    };
    println!("{:<12} {}  {members}", endpoint.name, endpoint.url);
}
