//! `borealis api` and `borealis console`.

use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Subcommand};
use control_api::access::{ApiCredentials, CreateSignInLink, IssueCredentials};

use crate::session::Session;

/// The help of `api`.
pub const HELP: &str = "\
aws-cli, boto3 and Terraform read these variables, and then send every request to Borealis instead of AWS.

Examples:
  eval \"$(borealis api environment)\"
  aws rds describe-db-clusters";

/// The help of `console`.
pub const CONSOLE_HELP: &str = "\
The link works once, within 10 minutes. The browser warns about the certificate until you let it trust DIR/tls/ca.crt.

Examples:
  borealis console
  borealis console --key support";

/// The subcommands of `borealis api`.
#[derive(Subcommand)]
pub enum ApiCommand {
    /// Print shell commands that set the API's address and an access key.
    #[command(visible_alias = "env")]
    Environment(KeyArgument),
}

/// The choice of an access key.
#[derive(Args)]
pub struct KeyArgument {
    /// The access key to use [default: admin, which is created if it does not exist]
    #[arg(long, value_name = "NAME")]
    key: Option<String>,
}

pub fn run(session: &Session, ApiCommand::Environment(KeyArgument { key }): ApiCommand) -> Result<ExitCode> {
    session.run(IssueCredentials { key }, print_environment)
}

pub fn console(session: &Session, KeyArgument { key }: KeyArgument) -> Result<ExitCode> {
    session.run(CreateSignInLink { key }, |link| println!("{}", link.url))
}

fn print_environment(credentials: &ApiCredentials) {
    let export = |name: &str, value: &str| println!("export {name}='{}'", value.replace('\'', r"'\''"));
    // With these, a client could use the credentials or the addresses of a real AWS account.
    println!("unset AWS_PROFILE AWS_SESSION_TOKEN AWS_SECURITY_TOKEN AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
    export("AWS_ENDPOINT_URL", &credentials.endpoint_url);
    if let Some(path) = &credentials.ca_bundle {
        export("AWS_CA_BUNDLE", &path.to_string_lossy());
    }
    export("AWS_REGION", &credentials.region);
    // aws-cli 1 reads this variable, and ignores AWS_ENDPOINT_URL for RDS in us-east-1. A signature may name any region.
    export(
        "AWS_DEFAULT_REGION",
        &credentials.region.replace("us-east-1", "us-east-2"),
    );
    export("AWS_ACCESS_KEY_ID", &credentials.key.key.access_key_id);
    export("AWS_SECRET_ACCESS_KEY", &credentials.key.secret_access_key);
    export("AWS_EC2_METADATA_DISABLED", "true");
}
