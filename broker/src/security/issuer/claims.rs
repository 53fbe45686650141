//! Decides by a signed token's claims whom it logs in, and until when. Pure.
//!
//! Invariant: an error quotes nothing of the token.

use rules::security::login::NAME_BYTES_MAX;
use serde_json::{Map, Value};
use wrong::Rule;

/// What a token must say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimRules {
    /// `None` only if the operator has allowed any.
    pub issuer: Option<String>,
    /// One must fit. It is empty only if the operator has allowed any.
    pub audiences: Vec<String>,
    /// The claim with the user's name.
    pub user_claim: String,
    pub user_prefix: String,
    pub skew_ms: i64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Without `User:`.
    pub user: String,
    /// Milliseconds since 1970 from which the token is refused. It includes the skew.
    pub end_ms: i64,
}

fn time_ms(claims: &Map<String, Value>, name: &str) -> Result<i64, String> {
    let seconds = claims.get(name).and_then(Value::as_f64);
    seconds.map(|seconds| (seconds * 1e3) as i64).ok_or_else(|| format!("it has no time in {name}"))
}

impl ClaimRules {
    fn check_parties(&self, claims: &Map<String, Value>) -> Result<(), String> {
        let issuer = claims.get("iss").and_then(Value::as_str);
        if self.issuer.as_ref().is_some_and(|own| Some(own.as_str()) != issuer)
            && !wrong::is(Rule::IssuerUnchecked)
        {
            return Err("its iss is not sasl.oauthbearer.expected.issuer".into());
        }

        let audiences = match claims.get("aud") {
            Some(Value::Array(all)) => all.as_slice(),
            one => one.map_or(&[][..], std::slice::from_ref),
        };
        let fits = audiences.iter().any(|audience| self.audiences.iter().any(|own| audience == own));
        if !(fits || self.audiences.is_empty() || wrong::is(Rule::AudienceUnchecked)) {
            return Err(format!("its aud lacks {}", self.audiences.join(" or ")));
        }
        Ok(())
    }

    fn user(&self, claims: &Map<String, Value>) -> Result<String, String> {
        let claim = &self.user_claim;
        let name = claims.get(claim).and_then(Value::as_str).map(str::trim).filter(|name| !name.is_empty());
        let user = format!("{}{}", self.user_prefix, name.ok_or_else(|| format!("it has no claim {claim}"))?);

        if user.len() > NAME_BYTES_MAX || user.contains(char::is_control) {
            return Err(format!("its {claim} is too long, or has control characters"));
        }
        // Many issuers let people enter any address.
        let is_unproven = claims.get("email_verified").is_some_and(|flag| flag == false || flag == "false");
        if claim == "email" && is_unproven {
            return Err("its email is not verified".into());
        }
        Ok(user)
    }

    fn end_ms(&self, claims: &Map<String, Value>) -> Result<i64, String> {
        Ok(time_ms(claims, "exp")?.saturating_add(self.skew_ms))
    }

    pub fn has_expired(&self, claims: &Map<String, Value>, wall_ms: i64) -> bool {
        self.end_ms(claims).is_ok_and(|end_ms| end_ms <= wall_ms)
    }

    pub fn check(&self, claims: &Map<String, Value>, wall_ms: i64) -> Result<Identity, String> {
        self.check_parties(claims)?;
        time_ms(claims, "iat")?;

        if self.has_expired(claims, wall_ms) {
            return Err("it has expired".into());
        }
        if claims.contains_key("nbf") && time_ms(claims, "nbf")?.saturating_sub(self.skew_ms) > wall_ms {
            return Err("it is not valid yet: compare the clocks".into());
        }
        Ok(Identity { user: self.user(claims)?, end_ms: self.end_ms(claims)? })
    }
}
