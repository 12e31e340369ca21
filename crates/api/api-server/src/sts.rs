//! The one action of STS, with which clients check their credentials.

use anyhow::Result;
use api_service::{Action, Call};
use serde_json::{Value, json};

pub(crate) const ACTIONS: &[Action] = &[Action::read("GetCallerIdentity", get_caller_identity, "")];

fn get_caller_identity(call: &Call<'_>) -> Result<Value> {
    let (account, name) = (&call.host.account.id, call.key_name);
    Ok(json!({"Account": account, "UserId": name, "Arn": format!("arn:aws:iam::{account}:user/{name}")}))
}
