//! The table of broker configs for the identity provider; part of `broker::BROKER_DEFINITIONS`.

use super::Allowed::Range;
use super::Definition;
use super::kinds::{flag, int, list, long, password, text};
use crate::limits;

pub(super) static ISSUER: &[Definition] = &[
    text(
        "console.oidc.client.id",
        "",
        "The console's client at the issuer. With it, the console offers single sign-on.",
    ),
    password("console.oidc.client.secret", "That client's secret. Empty: it is a public client."),
    text("console.oidc.scope", "openid profile email", "The scopes that the console asks for."),
    text(
        "console.oidc.user.claim",
        "",
        "The claim of the ID token that names the console's user. Empty: sasl.oauthbearer.sub.claim.name.",
    ),
    flag(
        "sasl.oauthbearer.allow.unverified.audience",
        "false",
        "Without sasl.oauthbearer.expected.audience, take the issuer's tokens for any service.",
    ),
    flag(
        "sasl.oauthbearer.allow.unverified.issuer",
        "false",
        "Without sasl.oauthbearer.expected.issuer, take any token that the keys have signed.",
    ),
    text(
        "sasl.oauthbearer.ca.location",
        "",
        "File with the authority of the issuer's certificate. Empty: ssl.truststore.location in the JAAS entry for \
         OAUTHBEARER, or else the system's authorities.",
    ),
    int(
        "sasl.oauthbearer.clock.skew.seconds",
        "30",
        Range(0, 86_400),
        "How long a token counts before and after its time.",
    ),
    list("sasl.oauthbearer.expected.audience", "", "A token's aud must have one of these."),
    text("sasl.oauthbearer.expected.issuer", "", "A token's iss must be exactly this."),
    long(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "3600000",
        Range(1, limits::INTERVAL_MS_MAX),
        "How often the issuer's keys are read. They are also read for a token that none of them fits.",
    ),
    text(
        "sasl.oauthbearer.jwks.endpoint.url",
        "",
        "The issuer's keys, at https://, http:// or file:. Empty: where the issuer's discovery document says.",
    ),
    text(
        "sasl.oauthbearer.principal.prefix",
        "",
        "Put before each name from a token, so that none is that of a user with a password.",
    ),
    text("sasl.oauthbearer.sub.claim.name", "sub", "The claim of a token that names its user."),
];
