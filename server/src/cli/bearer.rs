//! A command's login with a token of the identity provider.

use super::client::{password, read};
use crate::oidc::Web;
use crate::oidc::credentials::{ClientCredentials, IssuedTokens};
use client::{ClientError, Tokens};
use futures::FutureExt;
use futures::future::BoxFuture;
use lipno_broker::config::Secret;
use lipno_broker::security::tls::{self, Password, Trust};
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use std::sync::Arc;

// Clap would show a doc comment as the subcommand's text.
#[derive(Clone, Debug, Default, clap::Args, Serialize, Deserialize, PartialEq, Eq)]
#[serde(default, deny_unknown_fields)]
pub struct BearerFlags {
    /// Log in with tokens from this endpoint of the identity provider; --user and --password-file are then a client's id and secret
    #[arg(long, global = true, value_name = "URL", conflicts_with = "token_file")]
    pub(super) token_url: Option<String>,
    /// The scope to ask for at --token-url
    #[arg(long, global = true, value_name = "SCOPE")]
    pub(super) token_scope: Option<String>,
    /// The audience to ask for at --token-url
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) token_audience: Option<String>,
    /// Log in with the identity provider's token in this file, which may be replaced meanwhile
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) token_file: Option<PathBuf>,
}

enum SavedToken {
    File(PathBuf),
    /// From standard input, which can be read only once.
    Text(Secret),
}

impl Tokens for SavedToken {
    fn token(&self) -> BoxFuture<'_, Result<String, ClientError>> {
        let token = match self {
            SavedToken::File(path) => password("--token-file", path),
            SavedToken::Text(token) => Ok(token.clone()),
        };
        let text = token.map(|token| token.reveal_text().unwrap_or_default().trim().into());
        std::future::ready(text.map_err(ClientError::refused)).boxed()
    }
}

/// The issuer's certificate may be of a public authority, also where the brokers' is not.
fn web(ca_file: Option<&Path>, ca_password: &Password) -> Result<Web, String> {
    let mut trusted = rustls_native_certs::load_native_certs().certs;
    if let Some(file) = ca_file {
        let own = tls::trusted(&read("--ca-file", file)?, ca_password);
        trusted.extend(own.map_err(|why| format!("--ca-file {}: {why}", file.display()))?);
    }

    let config = ClientConfig::builder_with_provider(Arc::new(tls::provider()));
    let config = config.with_safe_default_protocol_versions().map_err(|e| e.to_string())?;
    let verifier = Trust::new(trusted)?.of_servers(true);
    Web::trusting(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

impl BearerFlags {
    pub(super) fn is_empty(&self) -> bool {
        *self == BearerFlags::default()
    }

    /// `None` if the flags ask for no token. `login` is what --user and --password-file give.
    pub(super) fn tokens(
        &self,
        login: Option<&(String, Secret)>,
        ca_file: Option<&Path>,
        ca_password: &Password,
    ) -> Result<Option<Arc<dyn Tokens>>, String> {
        Ok(Some(match (&self.token_url, &self.token_file, login) {
            _ if self.is_empty() => return Ok(None),
            (Some(url), _, Some((id, secret))) => {
                let credentials = ClientCredentials {
                    token_url: url.clone(),
                    id: id.clone(),
                    secret: secret.reveal_text().unwrap_or_default().into(),
                    scope: self.token_scope.clone(),
                    audience: self.token_audience.clone(),
                };
                Arc::new(IssuedTokens::new(credentials, web(ca_file, ca_password)?))
            }
            (Some(_), _, None) => return Err("--token-url needs --user and --password-file".into()),
            (None, Some(_), Some(_)) => return Err("--token-file needs no --user: the token names it".into()),
            (None, Some(path), None) if path == Path::new("-") => {
                Arc::new(SavedToken::Text(password("--token-file", path)?))
            }
            (None, Some(path), None) => Arc::new(SavedToken::File(path.clone())),
            (None, None, _) => return Err("--token-scope and --token-audience need --token-url".into()),
        }))
    }
}
