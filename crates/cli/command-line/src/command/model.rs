//! `borealis model`: the models that SQL may call.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::Subcommand;
use control_api::integrations::{AddModel, ListModels, PullModel, PulledModel, RemoveModel};

use super::services::{self, ServiceArguments};
use crate::owner::continue_here_as_owner;
use crate::session::Session;

/// The help of `model`.
pub const HELP: &str = "\
SQL names a registered model, never a URL. detect_sentiment uses the model named `sentiment`.
Requests carry credentials only if an option names them. Clones and restored clusters start without registrations.

Examples:
  borealis model pull sentiment
  borealis model add fraud --protocol sagemaker --url http://127.0.0.1:8080
  borealis model add sentiment --protocol comprehend --region eu-west-1 --profile production
  borealis model add amazon.titan-embed-text-v1 --protocol openai --url http://127.0.0.1:11434 --remote-name nomic-embed-text";

/// The subcommands of `borealis model`.
#[derive(Subcommand)]
pub enum ModelCommand {
    /// List the cluster's models.
    List,
    /// Install a local model on this host, and register it.
    Pull {
        /// embeddings (91 MB) or sentiment (670 MB).
        model: String,
        /// The model ID that SQL uses for embeddings [default: embeddings]
        #[arg(long)]
        name: Option<String>,
        /// Take the files from a folder, such as a copy of another host's DIR/models [default: HF_ENDPOINT or Hugging Face, and PyPI]
        #[arg(long, value_name = "FOLDER")]
        from: Option<PathBuf>,
        /// Use this library of ONNX Runtime in place of the pinned one.
        #[arg(long, value_name = "FILE")]
        runtime: Option<PathBuf>,
        /// Replace another model of this name.
        #[arg(long)]
        replace: bool,
    },
    /// Register a model that AWS or another server runs.
    Add {
        /// The endpoint name or model ID that SQL uses.
        name: String,
        /// sagemaker, bedrock, comprehend or openai.
        #[arg(long)]
        protocol: String,
        /// Replace the model of this name, with all its options.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        service: Box<ServiceArguments>,
    },
    /// Remove a model's registration.
    Remove {
        /// Its name.
        name: String,
    },
}

/// Runs the command.
pub fn run(session: &Session, command: ModelCommand) -> Result<ExitCode> {
    match command {
        ModelCommand::List => session.run(ListModels, |all| services::print("model", all)),
        ModelCommand::Pull {
            model,
            name,
            from,
            runtime,
            replace,
        } => {
            continue_here_as_owner(&session.directory)?;
            session.run(
                PullModel {
                    model,
                    name,
                    from,
                    runtime,
                    replace,
                },
                print_pulled,
            )
        }
        ModelCommand::Add {
            name,
            protocol,
            replace,
            service,
        } => {
            let request = AddModel {
                name,
                protocol,
                service: service.options()?,
                replace,
            };
            session.run(request, |added| services::print("model", std::slice::from_ref(added)))
        }
        ModelCommand::Remove { name } => session.run(RemoveModel { name }, |removed| {
            println!("model {} is no longer registered", removed.name)
        }),
    }
}

fn print_pulled(pulled: &PulledModel) {
    println!("model {} is ready on this host: {}", pulled.name, pulled.repository);
    if !pulled.other_hosts.is_empty() {
        println!(
            "each host needs its own copy; unless you have, run this command on {}",
            pulled.other_hosts.join(", ")
        );
    }
}
