//! `borealis encryption`, and the options that name a master key.

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use clap::{Args, Subcommand};
use control_api::encryption::{
    DefaultMasterKey, DescribeEncryption, EnableEncryption, Encryption, EncryptionState, ExportMasterKey,
    GenerateMasterKey, GetDefaultMasterKey, MasterKeyOptions, RelocateMasterKey, RotateKey, SetDefaultMasterKey,
};
use control_api::time::shown;
use control_api::word;
use units::ByteCount;

use crate::owner::continue_as_owner;
use crate::session::Session;

const HELP: &str = "\
An encrypted cluster has a data key, which encrypts its storage and its backups with AES-256. A master key in a file, in AWS KMS
or in Vault wraps the data key. Without the master key, neither the cluster nor its backups can be read. Encryption is turned on
and rotated while the cluster runs, and the work continues if the command is interrupted. It cannot be turned off.

Examples:
  borealis encryption generate-key /media/key/shop.key
  borealis encryption on --key file:/media/key/shop.key
  borealis encryption                                      show the state and the progress
  borealis encryption rotate --no-wait
  borealis encryption relocate --key file:/mnt/shop.key    the same key is now in another place";

/// Arguments of `borealis encryption`.
#[derive(Args)]
#[command(after_help = HELP)]
pub struct EncryptionArguments {
    #[command(subcommand)]
    what: Option<EncryptionCommand>,
}

#[derive(Subcommand)]
enum EncryptionCommand {
    /// Encrypt the cluster and its backup.
    #[command(mut_arg("key", |key| key.required(true)))]
    On(ChangeArguments),
    /// Re-encrypt everything with a new data key; --key also changes the master key.
    Rotate(ChangeArguments),
    /// Record a new path, endpoint or credentials file for the same master key.
    #[command(mut_arg("key", |key| key.required(true)))]
    Relocate(KeyArguments),
    /// Create a file with a random master key.
    GenerateKey {
        /// The new file, preferably on another device than the data.
        file: PathBuf,
    },
    /// Save a copy of the master key that was generated for the AWS API.
    ExportKey {
        /// The new file. Keep it on another system.
        file: PathBuf,
    },
    /// Show or set the master key that the AWS API and the console use by default.
    DefaultKey {
        #[command(flatten)]
        master: KeyArguments,
        /// Remove the default.
        #[arg(long, conflicts_with_all = ["key", "key_endpoint", "key_ca_file", "key_credentials", "key_profile", "key_proxy"])]
        unset: bool,
    },
}

#[derive(Args)]
struct ChangeArguments {
    #[command(flatten)]
    master: KeyArguments,
    /// Return at once, and leave the work to the daemons.
    #[arg(long)]
    no_wait: bool,
}

/// The options that name a master key.
#[derive(Args)]
pub struct KeyArguments {
    /// The master key for encryption at rest: file:PATH, awskms:ARN or vault:MOUNT/NAME.
    #[arg(long, value_name = "KEY")]
    key: Option<String>,
    /// The URL of Vault, or of another endpoint for AWS KMS.
    #[arg(long, value_name = "URL", requires = "key")]
    key_endpoint: Option<String>,
    /// A PEM file with the certificate authorities of that endpoint.
    #[arg(long, value_name = "FILE", requires = "key")]
    key_ca_file: Option<PathBuf>,
    /// A file with the Vault token or the AWS credentials, which the daemons read when needed.
    #[arg(long, value_name = "FILE", requires = "key")]
    key_credentials: Option<PathBuf>,
    /// The profile of those AWS credentials.
    #[arg(long, value_name = "NAME", requires = "key_credentials")]
    key_profile: Option<String>,
    /// The HTTP proxy for KMS or Vault: a URL, environment or none [default: environment]
    #[arg(long, value_name = "URL", requires = "key")]
    key_proxy: Option<String>,
}

/// The value of a proxy option, or its default for this master key.
pub(super) fn proxy_for(key: &str, given: Option<&String>) -> Option<String> {
    given
        .cloned()
        .or_else(|| (!key.starts_with("file:") && !key.starts_with("generated:")).then(|| "environment".to_owned()))
}

impl KeyArguments {
    pub fn options(&self) -> Option<MasterKeyOptions> {
        Some(MasterKeyOptions {
            key: self.key.clone()?,
            endpoint: self.key_endpoint.clone(),
            ca_file: self.key_ca_file.clone(),
            credentials_file: self.key_credentials.clone(),
            profile: self.key_profile.clone(),
            proxy: proxy_for(self.key.as_ref()?, self.key_proxy.as_ref()),
            ..MasterKeyOptions::default()
        })
    }

    fn required(&self) -> Result<MasterKeyOptions> {
        self.options().context("--key is required")
    }
}

pub fn run(session: &Session, arguments: EncryptionArguments) -> Result<ExitCode> {
    match arguments.what {
        None => session.run(DescribeEncryption, print_details),
        Some(EncryptionCommand::On(change)) => {
            let (key, wait) = (change.master.required()?, !change.no_wait);
            session.run(EnableEncryption { key, wait }, print_summary)
        }
        Some(EncryptionCommand::Rotate(change)) => {
            let (key, wait) = (change.master.options(), !change.no_wait);
            session.run(RotateKey { key, wait }, print_summary)
        }
        Some(EncryptionCommand::Relocate(master)) => {
            continue_as_owner(&session.directory)?;
            let key = master.required()?;
            session.run(RelocateMasterKey { key }, |moved| {
                println!("the master key is now {}", moved.master_key);
                moved.clusters.iter().for_each(|name| println!("  {name} uses it"));
            })
        }
        Some(EncryptionCommand::GenerateKey { file }) => {
            let path = std::path::absolute(file).context("the path of the key file")?;
            session.run(GenerateMasterKey { path }, |generated| {
                println!("created the master key {}", generated.master_key);
                println!("Keep a copy in a safe place. Without it, the data and its backups cannot be read.");
            })
        }
        Some(EncryptionCommand::ExportKey { file }) => {
            let path = std::path::absolute(file).context("the path of the key file")?;
            session.run(ExportMasterKey { path }, |copy| {
                println!("the master key is saved as {}", copy.master_key);
                println!("Keep it on another system. A restore elsewhere needs it as --backup-key.");
            })
        }
        Some(EncryptionCommand::DefaultKey { master, unset }) => match master.options() {
            None if !unset => session.run(GetDefaultMasterKey, print_default),
            key => session.run(SetDefaultMasterKey { key }, print_default),
        },
    }
}

/// The lines that `status` shows.
pub fn summary(encryption: &Encryption) -> String {
    let warnings = String::from_iter(encryption.warnings.iter().map(|warning| format!("  {warning}\n")));
    let Some(master_key) = &encryption.master_key else {
        return format!(
            "encryption: {}\n{warnings}",
            encryption.waiting_for.as_deref().unwrap_or("off")
        );
    };
    let progress = match encryption.progress() {
        (done, total @ 1..) if encryption.state != EncryptionState::Encrypted => {
            format!(", {} of {} done", ByteCount(done), ByteCount(total))
        }
        _ => String::new(),
    };
    let mut out = format!(
        "encryption: {}{progress}; master key {master_key}\n",
        word(&encryption.state)
    );
    out.extend(encryption.waiting_for.iter().map(|why| format!("  {why}\n")));
    out += &warnings;
    out += &format!("  not encrypted: {}\n", encryption.unencrypted.join(", "));
    if !encryption.unencrypted_clones.is_empty() {
        let names = encryption.unencrypted_clones.join(", ");
        out += &format!("  unencrypted clusters with some of the same data: {names}\n");
    }
    out
}

fn print_summary(encryption: &Encryption) {
    println!("{}", summary(encryption).trim_end());
}

fn print_details(encryption: &Encryption) {
    print_summary(encryption);
    let (Some(data_key), Some(created_at)) = (&encryption.data_key, encryption.created_at) else {
        println!("hint:  `borealis encryption on --key KEY` encrypts the cluster");
        return;
    };
    println!("data key {data_key}, created at {}", shown(created_at.0));
    for part in &encryption.parts {
        let progress = match (&part.waiting_for, part.pending_bytes) {
            (Some(why), _) => why.clone(),
            (None, 0) => "complete".to_owned(),
            (None, pending) => format!("{} of {} pending", ByteCount(pending), ByteCount(part.total_bytes)),
        };
        println!("  {:<15} {progress}", part.name);
    }
}

fn print_default(default: &DefaultMasterKey) {
    match &default.default_key {
        Some(options) => println!("the default master key is {}", options.key),
        None => println!("there is no default master key"),
    }
}
