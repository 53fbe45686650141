//! Configs of the identity provider: Kafka's `sasl.oauthbearer.*`, and the console's client there.
//!
//! Invariants:
//! - A broker has one issuer, for all its ports.
//! - Configs that are not enough to check a token give no issuer, and a reason.
//!
//! Read by `config::security`.

use super::Secret;
use super::broker::Reader;
use super::definitions::words;
use super::prefixed::Prefixed;
use super::source::Values;
use crate::security::issuer::claims::ClaimRules;
use crate::security::login::jaas;

const KEYS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ANY_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";
const ANY_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
const SKEW: &str = "sasl.oauthbearer.clock.skew.seconds";
const USER_CLAIM: &str = "sasl.oauthbearer.sub.claim.name";
const USER_PREFIX: &str = "sasl.oauthbearer.principal.prefix";
const CA_FILE: &str = "sasl.oauthbearer.ca.location";
const VALIDATOR: &str = "sasl.oauthbearer.jwt.validator.class";
const HANDLER: &str = "sasl.server.callback.handler.class";
const JAAS: &str = "sasl.jaas.config";
const ALL: [&str; 12] = [
    KEYS_URL,
    ISSUER,
    AUDIENCE,
    ANY_ISSUER,
    ANY_AUDIENCE,
    REFRESH,
    SKEW,
    USER_CLAIM,
    USER_PREFIX,
    CA_FILE,
    VALIDATOR,
    HANDLER,
];
pub const CONSOLE_CLIENT: &str = "console.oidc.client.id";

#[derive(Clone, PartialEq, Eq)]
pub struct IssuerConfig {
    /// `http:`, `https:` or `file:`. Without it, the issuer's discovery document names the keys.
    pub keys_url: Option<String>,
    pub refresh_ms: u64,
    pub claims: ClaimRules,
    /// The `ssl.*` properties of a client, for the connections to the issuer. They may hold passwords.
    pub tls: Values,
}

impl std::fmt::Debug for IssuerConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} with the keys of {:?}", self.claims, self.keys_url)
    }
}

/// The console as a client of the issuer.
#[derive(Clone, Debug)]
pub struct ConsoleClient {
    pub id: String,
    /// `None` for a public client.
    pub secret: Option<Secret>,
    pub scope: String,
    /// For ID tokens.
    pub claims: ClaimRules,
}

fn is_web(url: &str) -> bool {
    url.starts_with("https://") || url.starts_with("http://")
}

/// The options of the JAAS entry that are about TLS, by which Kafka trusts the issuer.
fn tls_options(text: Option<String>) -> Result<Values, String> {
    let jaas = jaas::parse(&text.unwrap_or_default()).map_err(|why| format!("{JAAS}: {why}"))?;
    let options = jaas.entries.into_iter().flat_map(|entry| entry.options);
    Ok(options.filter(|(key, _)| key.starts_with("ssl.")).collect())
}

impl IssuerConfig {
    /// What applies to a listener; `None` if it names no issuer.
    pub(super) fn read(values: &mut Prefixed, listener: &str) -> Result<Option<IssuerConfig>, String> {
        let mut get = |key: &str| {
            let own = values.own(listener, &format!("oauthbearer.{key}"));
            own.or_else(|| values.get(listener, key)).filter(|text| !text.is_empty())
        };
        if get(KEYS_URL).is_none() && get(ISSUER).is_none() {
            return Ok(None);
        }

        let found = Values::from_iter(ALL.into_iter().filter_map(|key| Some((key.to_string(), get(key)?))));
        let mut config = IssuerConfig::of(&Reader::new(&found))?;
        config.tls.extend(tls_options(values.own(listener, &format!("oauthbearer.{JAAS}")))?);
        Ok(Some(config))
    }

    fn of(r: &Reader<'_>) -> Result<IssuerConfig, String> {
        let is_foreign =
            |key: &&str| r.optional(key).is_some_and(|class| !class.starts_with("org.apache.kafka."));
        if let Some(key) = [VALIDATOR, HANDLER].into_iter().find(is_foreign) {
            return Err(format!("{key}: {}", super::source::kafka::NO_RULES));
        }

        let flag = |key| r.flag(key).map_err(|e| e.to_string());
        let number = |key| r.number::<u64>(key).map_err(|e| e.to_string());
        let claims = ClaimRules {
            issuer: r.optional(ISSUER),
            audiences: words(r.text(AUDIENCE)).map(String::from).collect(),
            user_claim: r.text(USER_CLAIM).into(),
            user_prefix: r.text(USER_PREFIX).into(),
            skew_ms: number(SKEW)? as i64 * 1000,
        };
        if claims.issuer.is_none() && !flag(ANY_ISSUER)? {
            return Err(format!("{ISSUER} is missing"));
        }
        if claims.audiences.is_empty() && !flag(ANY_AUDIENCE)? {
            return Err(format!("{AUDIENCE} is missing, so a token for any other service would log in"));
        }

        let keys_url = r.optional(KEYS_URL);
        match &keys_url {
            Some(url) if is_web(url) || url.starts_with("file:") => {}
            Some(_) => return Err(format!("{KEYS_URL} must begin with https://, http:// or file:")),
            None if claims.issuer.as_deref().is_some_and(is_web) => {}
            None => {
                return Err(format!(
                    "{KEYS_URL} is missing, and {ISSUER} is no URL that could name the keys"
                ));
            }
        }

        let tls = Values::from_iter(r.optional(CA_FILE).map(|path| ("ssl.ca.location".into(), path)));
        Ok(IssuerConfig { keys_url, refresh_ms: number(REFRESH)?, claims, tls })
    }

    /// Where OpenID Connect describes the issuer.
    pub fn discovery_url(&self) -> Option<String> {
        let issuer = self.claims.issuer.as_deref().filter(|issuer| is_web(issuer))?;
        Some(format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/')))
    }

    /// Why others could forge tokens, if they could.
    pub(super) fn remark(&self) -> Option<String> {
        let url = self.keys_url.as_ref().or(self.claims.issuer.as_ref())?;
        let authority = url.strip_prefix("http://")?.split('/').next()?;
        let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host).trim_matches(['[', ']']);
        let warning = "the issuer's keys are read without TLS, so whoever can change them on their way can log in as anybody";
        (!super::listeners::is_loopback(host)).then(|| warning.into())
    }
}

impl ConsoleClient {
    pub(super) fn read(
        r: &Reader<'_>,
        issuer: Option<&IssuerConfig>,
    ) -> Result<Option<ConsoleClient>, String> {
        let Some(id) = r.optional(CONSOLE_CLIENT) else { return Ok(None) };
        let issuer = issuer.filter(|issuer| issuer.discovery_url().is_some());
        let issuer = issuer.ok_or_else(|| format!("needs the issuer's URL in {ISSUER}, and {AUDIENCE}"))?;

        let claims = ClaimRules {
            audiences: vec![id.clone()],
            user_claim: r
                .optional("console.oidc.user.claim")
                .unwrap_or_else(|| issuer.claims.user_claim.clone()),
            ..issuer.claims.clone()
        };
        let secret = r.optional("console.oidc.client.secret").map(Secret::new);
        Ok(Some(ConsoleClient { id, secret, scope: r.text("console.oidc.scope").into(), claims }))
    }
}
