//! A master key in the transit secrets engine of HashiCorp Vault.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encryption::{DataKey, KeyId};
use serde_json::{Value, json};

use crate::access::KeyAccess;
use crate::client::{Request, Response};
use crate::environment::{VAULT_TOKEN_VARIABLE, variable};
use crate::error::KeyError;
use crate::error::KeyErrorKind::{Denied, Invalid, Unavailable};
use crate::files;
use crate::master_key::{MasterKey, VaultKey};

pub(crate) fn wrap(master_key: &VaultKey, access: &KeyAccess, key: &DataKey) -> Result<String, KeyError> {
    let body = json!({ "plaintext": STANDARD.encode(key.secret()) });
    Ok(call(master_key, access, "encrypt", key.id(), body)?
        .text("/data/ciphertext")?
        .to_owned())
}

pub(crate) fn unwrap(master_key: &VaultKey, access: &KeyAccess, id: KeyId, wrapped: &str) -> Result<Vec<u8>, KeyError> {
    call(master_key, access, "decrypt", id, json!({ "ciphertext": wrapped }))?.bytes("/data/plaintext")
}

fn call(key: &VaultKey, access: &KeyAccess, action: &str, id: KeyId, mut body: Value) -> Result<Response, KeyError> {
    // A key with `derived=true` requires a context, and other keys ignore it.
    body["context"] = STANDARD.encode(id.bytes()).into();
    // A Vault proxy adds its own token, so a request without one can succeed.
    let token = token(access)?;
    let mut headers = vec![("content-type", "application/json"), ("x-vault-request", "true")];
    headers.extend(token.as_deref().map(|token| ("x-vault-token", token)));
    headers.extend(access.namespace.as_deref().map(|name| ("x-vault-namespace", name)));
    let request = Request {
        access: access.server(&MasterKey::Vault(key.clone()))?,
        path: &format!("/v1/{}/{action}/{}", key.mount, key.name),
        headers: &headers,
        body,
    };
    let response = request.send()?;
    match response.status {
        200 => Ok(response),
        _ => Err(explain(&response, token.is_some())),
    }
}

/// A credentials file has the token alone, as Vault Agent writes it, or an assignment of `VAULT_TOKEN`.
fn token(access: &KeyAccess) -> Result<Option<String>, KeyError> {
    let Some(path) = &access.credentials else {
        return Ok(variable(VAULT_TOKEN_VARIABLE));
    };
    let token = object_store::decode_token(&files::read(path)?, &[VAULT_TOKEN_VARIABLE]);
    token.map(Some).ok_or_else(|| {
        let why = format!("{} does not contain one Vault token", path.display());
        Invalid.error(why, "the file must have the token alone, or a line VAULT_TOKEN=TOKEN")
    })
}

/// Vault has no error codes. Its messages are recognized but not quoted, because a server may repeat the request in them.
fn explain(response: &Response, has_token: bool) -> KeyError {
    let errors = response.body["errors"].to_string();
    let mentions = |words| errors.contains(words);
    match response.status {
        status if !has_token && (status == 403 || mentions("missing client token")) => Denied.error(
            "there is no Vault token",
            "set VAULT_TOKEN for this command and for `borealis up`, or name a credentials file",
        ),
        403 => Denied.error(
            "Vault refuses the token",
            "the token must be current, and needs the update capability on MOUNT/encrypt/NAME and MOUNT/decrypt/NAME",
        ),
        503 if mentions("sealed") => Unavailable.error("Vault is sealed", "unseal it"),
        status if status == 404 || mentions("key not found") => Denied.error(
            "Vault has no such transit key",
            "check the namespace and the name; the key transit/keys/shop is vault:transit/shop",
        ),
        400 if mentions("too old") => Denied.error(
            "Vault no longer permits the version of the key that wrapped the data key",
            "lower the key's min_decryption_version until the cluster's keys have been rotated",
        ),
        400 if mentions("authentication failed") || mentions("invalid ciphertext") => {
            KeyError::wrong_key("Vault has another key under that name")
        }
        _ => response.unexpected(),
    }
}
