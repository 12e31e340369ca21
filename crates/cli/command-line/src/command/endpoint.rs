//! `borealis endpoint`: addresses of their own for some of the instances.

use std::process::ExitCode;

use anyhow::{Result, bail};
use clap::Subcommand;

use super::{give, order};
use cluster_config::layout::{Cluster, Layout, Selection};
use cluster_config::surface::order::{Answer, Order, Verb};
use daemons::members;

/// What `borealis endpoint` does.
#[derive(Subcommand)]
pub enum EndpointCommand {
    /// Make an endpoint that spreads new connections over some instances.
    Add {
        /// What to call it: letters, digits, `-` and `_`.
        name: String,
        /// Instances, such as reader-1 reader-2.
        #[arg(value_name = "INSTANCE", value_delimiter = ',', required_unless_present = "except")]
        instances: Vec<String>,
        /// All instances but those that are named, also the writer and later ones.
        #[arg(long)]
        except: bool,
    },
    /// Remove one. Its sessions go on.
    Remove {
        /// What it is called.
        name: String,
    },
    /// Show all endpoints.
    List,
}

/// Carries it out.
pub fn run(layout: &Layout, what: EndpointCommand) -> Result<ExitCode> {
    let cluster = Cluster::load(layout)?;
    match what {
        EndpointCommand::Add {
            name,
            instances,
            except,
        } => {
            let members = Some(if except {
                Selection::Except(instances)
            } else {
                Selection::Only(instances)
            });
            match give(
                layout,
                &Order {
                    members,
                    ..Order::new(Verb::EndpointAdd, &name)
                },
            )? {
                Answer::Done(text) => {
                    // The proxy listens by then.
                    std::thread::sleep(2 * members::PAUSE);
                    println!("{text}");
                }
                Answer::Failed(what) => bail!("{what}"),
                _ => bail!("an answer to another order"),
            }
        }
        EndpointCommand::Remove { name } => return order(layout, Verb::EndpointRemove, &name),
        EndpointCommand::List => {
            let mut rows = vec![("cluster", cluster.port, "the writer".to_owned())];
            rows.extend(
                cluster
                    .reader_port
                    .map(|port| ("reader", port, "the readers".to_owned())),
            );
            for endpoint in &cluster.endpoints {
                let serving = cluster
                    .instances
                    .iter()
                    .filter(|one| !one.retired && endpoint.members.has(&one.name));
                let names: Vec<&str> = serving.map(|instance| instance.name.as_str()).collect();
                rows.push((&endpoint.name, endpoint.port, names.join(", ")));
            }
            for (name, port, members) in rows {
                println!("{name:<12} {}  {members}", layout.url(port)?);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}
