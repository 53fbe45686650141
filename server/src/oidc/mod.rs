//! Calls to an identity provider: `keys` for the broker's verifier, `credentials` for commands and mirrors, and `grant` for
//! whoever asks it for tokens.
//!
//! Invariants:
//! - No redirect is followed, and no answer is read beyond `ANSWER_BYTES_MAX`.
//! - An error quotes nothing of an answer but OAuth's own error fields.

pub mod credentials;
pub mod grant;
pub mod keys;

use crate::cli::client::told;
use lipno_broker::config::issuer::IssuerConfig;
use lipno_broker::config::listeners::is_loopback;
use lipno_broker::security::tls::ClientTls;
use reqwest::redirect::Policy;
use reqwest::{RequestBuilder, StatusCode, Url};
use rustls::ClientConfig;
use serde::Deserialize;
use std::sync::Arc;
use std::time::Duration;

const ANSWER_BYTES_MAX: usize = 1 << 20;
/// Short, because logins wait for it.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Kubernetes serves its keys only to those who accept the second.
const MEDIA_TYPES: &str = "application/json, application/jwk-set+json";
/// Firewalls refuse requests without one.
const USER_AGENT: &str = concat!("lipno/", env!("CARGO_PKG_VERSION"));

/// Connections to an identity provider.
#[derive(Clone)]
pub struct Web {
    direct: reqwest::Client,
    /// It obeys `HTTPS_PROXY`, because brokers often reach the internet only that way.
    outward: reqwest::Client,
}

struct Reply {
    status: StatusCode,
    body: Vec<u8>,
}

/// An issuer's discovery document.
#[derive(Deserialize)]
pub struct Discovery {
    issuer: String,
    jwks_uri: String,
    pub authorization_endpoint: Option<String>,
    pub token_endpoint: Option<String>,
}

/// A URL of the web. The error does not quote it, because it may have a password.
pub fn web_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text).ok().filter(|url| ["https", "http"].contains(&url.scheme()));
    url.ok_or_else(|| "the address must begin with https:// or http://".into())
}

/// For messages: without a login and a query.
fn shown(url: &Url) -> String {
    format!("{}{}", url.origin().ascii_serialization(), url.path())
}

impl Web {
    pub fn new(tls: &ClientTls) -> Result<Web, String> {
        let config = tls.config(|| rustls_native_certs::load_native_certs().certs)?;
        Web::trusting(Arc::unwrap_or_clone(config))
    }

    pub fn trusting(tls: ClientConfig) -> Result<Web, String> {
        let builder = || {
            reqwest::Client::builder()
                .use_preconfigured_tls(tls.clone())
                .redirect(Policy::none())
                .user_agent(USER_AGENT)
                .timeout(TIMEOUT)
        };
        let direct = builder().no_proxy().build().map_err(|e| told(&e))?;
        Ok(Web { direct, outward: builder().build().map_err(|e| told(&e))? })
    }

    fn client(&self, url: &Url) -> &reqwest::Client {
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        if is_loopback(host) { &self.direct } else { &self.outward }
    }

    async fn send(request: RequestBuilder, url: &Url) -> Result<Reply, String> {
        let failed =
            |e: reqwest::Error| format!("{} does not answer: {}", shown(url), told(&e.without_url()));
        let mut answer = request.header("accept", MEDIA_TYPES).send().await.map_err(failed)?;

        let mut body = Vec::new();
        while let Some(piece) = answer.chunk().await.map_err(failed)? {
            body.extend_from_slice(&piece);
            if body.len() > ANSWER_BYTES_MAX {
                return Err(format!("the answer of {} is larger than 1 MiB", shown(url)));
            }
        }
        Ok(Reply { status: answer.status(), body })
    }

    async fn get(&self, address: &str) -> Result<Vec<u8>, String> {
        let url = web_url(address)?;
        let Reply { status, body } = Web::send(self.client(&url).get(url.clone()), &url).await?;
        if status.is_success() { Ok(body) } else { Err(format!("{} answers {status}", shown(&url))) }
    }

    pub async fn discover(&self, config: &IssuerConfig) -> Result<Discovery, String> {
        let address = config.discovery_url().ok_or("sasl.oauthbearer.expected.issuer is no URL")?;
        let found: Discovery = serde_json::from_slice(&self.get(&address).await?)
            .map_err(|_| format!("{address} is no discovery document of OpenID Connect"))?;

        if Some(&found.issuer) != config.claims.issuer.as_ref() {
            return Err(format!(
                "the issuer calls itself {:.200}: set sasl.oauthbearer.expected.issuer to that",
                found.issuer
            ));
        }
        let endpoints =
            [Some(&found.jwks_uri), found.token_endpoint.as_ref(), found.authorization_endpoint.as_ref()];
        let scheme = if address.starts_with("https:") { "https://" } else { "http" };
        if endpoints.into_iter().flatten().any(|endpoint| !endpoint.starts_with(scheme)) {
            return Err(format!("{address} names an address that does not begin with {scheme}"));
        }
        Ok(found)
    }
}
