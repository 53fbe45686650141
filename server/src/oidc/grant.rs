//! Asks an issuer's token endpoint (RFC 6749).

use super::{Reply, Web, shown, web_url};
use reqwest::StatusCode;
use serde_json::Value;

/// A client at the issuer.
#[derive(Clone, Copy)]
pub struct ClientLogin<'a> {
    pub id: &'a str,
    /// `None` for a public client.
    pub secret: Option<&'a str>,
}

#[derive(Debug, thiserror::Error)]
pub enum GrantError {
    /// Asking again will not help.
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Unavailable(String),
}

/// The issuer's answer. It has no `Debug`, because of the tokens.
pub struct Granted(Value);

impl Granted {
    /// `access_token`, `id_token` or `refresh_token`.
    pub fn token(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.as_str()
    }

    /// Entra ID's older endpoint writes it as text.
    pub fn lifetime_seconds(&self) -> Option<u64> {
        let value = self.0.get("expires_in")?;
        value.as_u64().or_else(|| value.as_str()?.parse().ok())
    }
}

fn encoded(text: &str) -> String {
    form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

impl Web {
    /// Shows the client's secret by Basic, and in the form if the issuer refuses the client that way.
    pub async fn grant(
        &self,
        endpoint: &str,
        client: ClientLogin<'_>,
        form: &[(&str, &str)],
    ) -> Result<Granted, GrantError> {
        let url = web_url(endpoint).map_err(GrantError::Refused)?;
        let post = || self.client(&url).post(url.clone());
        let send = async |request| {
            let Reply { status, body } = Web::send(request, &url).await.map_err(GrantError::Unavailable)?;
            Ok((status, Granted(serde_json::from_slice(&body).unwrap_or_default())))
        };

        let mut with_client = form.to_vec();
        with_client.push(("client_id", client.id));
        with_client.extend(client.secret.map(|secret| ("client_secret", secret)));
        let (status, answer) = match client.secret {
            None => send(post().form(&with_client)).await?,
            Some(secret) => {
                match send(post().basic_auth(encoded(client.id), Some(encoded(secret))).form(form)).await? {
                    (status, answer)
                        if status == StatusCode::UNAUTHORIZED
                            || answer.token("error") == Some("invalid_client") =>
                    {
                        send(post().form(&with_client)).await?
                    }
                    answered => answered,
                }
            }
        };
        if status.is_success() {
            return Ok(answer);
        }

        let said = ["error", "error_description"].map(|name| answer.token(name)).into_iter().flatten();
        let said =
            String::from_iter(said.map(|text| format!(": {:.200}", text.replace(char::is_control, " "))));
        let why = format!("{} answers {status}{said}", shown(&url));
        let is_lasting = status.is_client_error() && status != StatusCode::TOO_MANY_REQUESTS;
        Err(if is_lasting { GrantError::Refused(why) } else { GrantError::Unavailable(why) })
    }
}
