//! `borealis tag`.

use std::collections::BTreeMap;
use std::process::ExitCode;

use anyhow::Result;
use clap::Args;
use control_api::clusters::{ChangeTags, ListTags, Resource};

use crate::session::Session;

const HELP: &str = "\
A cluster, an instance and a custom endpoint can each have up to 50 tags. Without a change, the command lists them.

Examples:
  borealis tag team=shop stage=production
  borealis tag --instance reader-1 purpose=reports
  borealis tag --remove stage";

/// Arguments of `borealis tag`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct TagArguments {
    /// The tags to add or to replace.
    #[arg(value_name = "KEY=VALUE", value_parser = pair)]
    set: Vec<(String, String)>,
    /// Remove the tag with this key.
    #[arg(long, value_name = "KEY")]
    remove: Vec<String>,
    /// Tag this instance instead of the cluster.
    #[arg(long, value_name = "NAME", conflicts_with = "endpoint")]
    instance: Option<String>,
    /// Tag this custom endpoint instead of the cluster.
    #[arg(long, value_name = "NAME")]
    endpoint: Option<String>,
}

fn pair(text: &str) -> Result<(String, String), &'static str> {
    let (key, value) = text.split_once('=').ok_or("a tag is written as KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

pub fn run(session: &Session, arguments: TagArguments) -> Result<ExitCode> {
    let named = arguments
        .instance
        .map(Resource::Instance)
        .or(arguments.endpoint.map(Resource::Endpoint));
    let (resource, remove) = (named.unwrap_or(Resource::Cluster), arguments.remove);
    let print = |tags: &BTreeMap<String, String>| tags.iter().for_each(|(key, value)| println!("{key}={value}"));
    if arguments.set.is_empty() && remove.is_empty() {
        return session.run(ListTags { resource }, print);
    }
    let set = arguments.set.into_iter().collect();
    session.run(ChangeTags { resource, set, remove }, print)
}
