//! The variables through which EC2, ECS and EKS tell a process how to obtain its role's credentials.

use crate::access::{Access, CredentialSource};

/// The only one of these variables that is a secret.
pub const CONTAINER_TOKEN_VARIABLE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const INSTANCE_METADATA: &str = "http://169.254.169.254";
const CONTAINER_METADATA: &str = "http://169.254.170.2";

/// Looks up a variable by its name. The error of each method is the name of a missing variable.
pub struct RoleVariables<'a>(pub &'a dyn Fn(&str) -> Option<String>);

impl RoleVariables<'_> {
    /// The role of an EC2 instance, unless `AWS_EC2_METADATA_DISABLED` forbids it.
    pub fn instance(&self) -> Option<CredentialSource> {
        let is_disabled = self.0("AWS_EC2_METADATA_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let endpoint = self.0("AWS_EC2_METADATA_SERVICE_ENDPOINT").or_else(|| self.0("AWS_METADATA_ENDPOINT"));
        (!is_disabled).then(|| CredentialSource::Instance {
            endpoint: endpoint.unwrap_or_else(|| INSTANCE_METADATA.to_owned()),
        })
    }

    /// The role of an ECS task or an EKS pod.
    pub fn container(&self) -> Result<CredentialSource, &'static str> {
        let endpoint = match self.0("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI") {
            Some(path) => format!("{CONTAINER_METADATA}/{}", path.trim_start_matches('/')),
            None => self.require("AWS_CONTAINER_CREDENTIALS_FULL_URI")?,
        };
        Ok(CredentialSource::Container {
            endpoint,
            token_file: self.0("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE").map(Into::into),
            token: self.0(CONTAINER_TOKEN_VARIABLE),
        })
    }

    /// A role that is assumed with an OpenID Connect token, for the server of `access`.
    pub fn web_identity(&self, access: &Access) -> Result<CredentialSource, &'static str> {
        let named = self.0("AWS_ENDPOINT_URL_STS").or_else(|| self.0("AWS_ENDPOINT_URL"));
        // A token for another provider's server must not be sent to Amazon by default.
        let default = access.endpoint.is_none().then(|| access.amazon_endpoint("sts"));
        Ok(CredentialSource::WebIdentity {
            endpoint: named.or(default).ok_or("AWS_ENDPOINT_URL_STS")?,
            role: self.require("AWS_ROLE_ARN")?,
            session: self.0("AWS_ROLE_SESSION_NAME").unwrap_or_else(|| "borealis".to_owned()),
            token_file: self.require("AWS_WEB_IDENTITY_TOKEN_FILE")?.into(),
        })
    }

    fn require(&self, name: &'static str) -> Result<String, &'static str> {
        self.0(name).ok_or(name)
    }
}
