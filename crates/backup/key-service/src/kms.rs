//! A master key in AWS KMS.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use encryption::{DataKey, KeyId};
use object_store::{Access, CredentialSource, Credentials, Profile, ProfileFile, RoleVariables};
use serde_json::{Value, json};

use crate::access::KeyAccess;
use crate::client::{Request, Response};
use crate::environment::{AWS_KEY_VARIABLES, variable};
use crate::error::KeyError;
use crate::error::KeyErrorKind::{Denied, Invalid, Unavailable};
use crate::files;
use crate::master_key::{KmsKey, MasterKey};

/// Returns the wrapped key, and the ARN of the key that KMS used.
pub(crate) fn wrap(master_key: &KmsKey, access: &KeyAccess, key: &DataKey) -> Result<(String, KmsKey), KeyError> {
    let body = json!({ "Plaintext": STANDARD.encode(key.secret()) });
    let response = call(master_key, access, "Encrypt", key.id(), body)?;
    let arn = KmsKey::try_from(response.text("/KeyId")?.to_owned()).map_err(|_| response.unexpected())?;
    Ok((response.text("/CiphertextBlob")?.to_owned(), arn))
}

pub(crate) fn unwrap(master_key: &KmsKey, access: &KeyAccess, id: KeyId, wrapped: &str) -> Result<Vec<u8>, KeyError> {
    call(master_key, access, "Decrypt", id, json!({ "CiphertextBlob": wrapped }))?.bytes("/Plaintext")
}

fn call(key: &KmsKey, access: &KeyAccess, action: &str, id: KeyId, mut body: Value) -> Result<Response, KeyError> {
    body["KeyId"] = key.as_str().into();
    body["EncryptionContext"] = json!({ "borealis:data-key": id });
    let request = Request {
        access: signer(key, access)?,
        path: "/",
        headers: &[
            ("content-type", "application/x-amz-json-1.1"),
            ("x-amz-target", &format!("TrentService.{action}")),
        ],
        body,
    };
    let response = request.send()?;
    match response.status {
        200 => Ok(response),
        _ => Err(explain(&response)),
    }
}

/// The server and the credentials of a request.
fn signer(key: &KmsKey, access: &KeyAccess) -> Result<Access, KeyError> {
    let mut signer = access.server(&MasterKey::AwsKms(key.clone()))?;
    match (&access.credentials, AWS_KEY_VARIABLES.map(variable)) {
        (Some(path), _) => read_credentials(path, access, &mut signer)?,
        (None, [Some(key), Some(secret), token]) => signer.credentials = Some(Credentials { key, secret, token }),
        (None, _) => {
            return Err(Denied.error(
                "there are no AWS credentials",
                "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for this command and for `borealis up`, or name a credentials file",
            ));
        }
    }
    Ok(signer)
}

fn read_credentials(path: &Path, access: &KeyAccess, signer: &mut Access) -> Result<(), KeyError> {
    let invalid = |why: String| {
        let hint = "the file's profile must have an access key, or a credential_source";
        Invalid.error(format!("{}: {why}", path.display()), hint)
    };
    let file = ProfileFile::parse(&files::read(path)?);
    let profile = file
        .profile(access.profile.as_deref().unwrap_or(ProfileFile::DEFAULT))
        .map_err(invalid)?;
    // Only an endpoint that the operator has named keeps a web identity token from going to Amazon.
    let named = Access {
        endpoint: access.endpoint.clone(),
        ..signer.clone()
    };
    match role(profile, &named).map_err(invalid)? {
        Some(role) => signer.credential_source = Some(role),
        None => signer.credentials = Some(profile.credentials().map_err(invalid)?),
    }
    Ok(())
}

/// A role is used only if the file asks for it, so there is no fallback to the instance metadata service.
fn role(profile: &Profile, signer: &Access) -> Result<Option<CredentialSource>, String> {
    let (variables, missing) = (RoleVariables(&variable), |name| {
        format!("its credential_source needs {name}")
    });
    let role = profile.get("credential_source")?.map(|source| match source.as_str() {
        "instance" => variables
            .instance()
            .ok_or_else(|| "AWS_EC2_METADATA_DISABLED forbids its credential_source".to_owned()),
        "container" => variables.container().map_err(missing),
        "web-identity" => variables.web_identity(signer).map_err(missing),
        _ => Err("credential_source is instance, container or web-identity".to_owned()),
    });
    role.transpose()
}

/// Only known error codes are quoted. The message of a signature error repeats the session token.
fn explain(response: &Response) -> KeyError {
    let code = response.code();
    let why = format!("KMS answers {code}");
    match code {
        "IncorrectKeyException" | "InvalidCiphertextException" => KeyError::wrong_key(why),
        "AccessDeniedException" => Denied.error(why, "allow kms:Encrypt and kms:Decrypt on the key"),
        "NotFoundException" => Denied.error(why, "check the key's name, account and region"),
        "DisabledException" | "KMSInvalidStateException" => Denied.error(why, "enable the key, or cancel its deletion"),
        "UnrecognizedClientException"
        | "InvalidSignatureException"
        | "IncompleteSignatureException"
        | "ExpiredTokenException" => Denied.error(why, "check the AWS credentials and this host's clock"),
        "InvalidKeyUsageException" => Invalid.error(why, "use a symmetric encryption key"),
        "ThrottlingException" | "KeyUnavailableException" | "DependencyTimeoutException" | "KMSInternalException" => {
            Unavailable.error(why, "try again later")
        }
        _ => response.unexpected(),
    }
}
