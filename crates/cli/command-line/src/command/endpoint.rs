//! `borealis endpoint`: lists the endpoints, and adds, changes and removes custom ones.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::instances::{AddEndpoint, ChangeEndpoint, Endpoint, EndpointKind, ListEndpoints, RemoveEndpoint};

use crate::session::Session;

/// The help of `endpoint`.
pub const HELP: &str = "\
A custom endpoint keeps its port and its instances, even when their roles change.

Examples:
  borealis endpoint add reports reader-2 reader-3
  borealis endpoint add web --except reader-2 reader-3
  borealis endpoint change reports reader-2 --readers-only";

/// The subcommands of `borealis endpoint`.
#[derive(Subcommand)]
pub enum EndpointCommand {
    /// List all endpoints.
    List,
    /// Add a custom endpoint, which distributes new connections among some instances.
    Add(Definition),
    /// Replace the instances of a custom endpoint. It keeps its port and its open sessions.
    Change(Definition),
    /// Remove a custom endpoint. Its open sessions continue.
    Remove {
        /// Its name.
        name: String,
    },
}

/// A custom endpoint.
#[derive(Args)]
pub struct Definition {
    /// Its name, of letters, digits, `-` and `_`.
    name: String,
    /// Its instances, such as reader-1 reader-2.
    #[arg(value_name = "INSTANCE", value_delimiter = ',', required_unless_present = "except")]
    instances: Vec<String>,
    /// Use all instances except the named ones, including the writer and instances that are added later.
    #[arg(long)]
    except: bool,
    /// Leave out the instance that is the writer at the moment.
    #[arg(long)]
    readers_only: bool,
    /// Make it the endpoint of one instance, which the AWS API reports for it and which is removed with it.
    #[arg(long, conflicts_with_all = ["except", "readers_only"])]
    of_instance: bool,
}

impl Definition {
    fn into_request(self) -> AddEndpoint {
        AddEndpoint {
            name: self.name,
            instances: self.instances,
            is_exclusion: self.except,
            kind: match (self.of_instance, self.readers_only) {
                (true, _) => EndpointKind::Instance,
                (false, true) => EndpointKind::Reader,
                (false, false) => EndpointKind::Any,
            },
        }
    }
}

/// Runs the command.
pub fn run(session: &Session, command: EndpointCommand) -> Result<ExitCode> {
    match command {
        EndpointCommand::List => session.run(ListEndpoints, |endpoints| endpoints.iter().for_each(print_row)),
        EndpointCommand::Add(definition) => session.run(definition.into_request(), print_url),
        EndpointCommand::Change(definition) => session.run(ChangeEndpoint(definition.into_request()), print_url),
        EndpointCommand::Remove { name } => session.run(RemoveEndpoint { name }, |removed| {
            println!("endpoint {} is removed", removed.name);
        }),
    }
}

fn print_url(endpoint: &Endpoint) {
    println!("endpoint {}: {}", endpoint.name, endpoint.url);
}

fn print_row(endpoint: &Endpoint) {
    let members = match endpoint.name.as_str() {
        "cluster" => "the writer".to_owned(),
        "reader" => "the readers".to_owned(),
        _ => endpoint.instances.join(", "),
    };
    println!(
        "{:<12} {}  {}  {members}",
        endpoint.name, endpoint.url, endpoint.own_address
    );
}
