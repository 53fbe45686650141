//! Where S3, STS, Glue and the SSO portal are, by the variables and the profile that AWS's own tools read.

use super::StoreError;
use super::profile::{Profiles, Section};
use super::settings::{Environment, checked_url};

/// Regions outside `amazonaws.com`: the start of their names, their domain, and their domain with IPv6.
const PARTITIONS: [[&str; 3]; 6] = [
    ["cn-", "amazonaws.com.cn", "api.amazonwebservices.com.cn"],
    ["eusc-", "amazonaws.eu", "api.amazonwebservices.eu"],
    ["us-iso-", "c2s.ic.gov", "api.aws.ic.gov"],
    ["us-isob-", "sc2s.sgov.gov", "api.aws.scloud"],
    ["eu-isoe-", "cloud.adc-e.uk", "api.cloud-aws.adc-e.uk"],
    ["us-isof-", "csp.hci.ic.gov", "api.aws.hci.ic.gov"],
];

#[derive(Clone)]
pub(super) struct Endpoints {
    env: Environment,
    /// The profile's `[services]` section, and its own `endpoint_url`.
    services: Section,
    of_profile: Option<String>,
    pub is_fips: bool,
    is_dual_stack: bool,
}

impl Endpoints {
    pub fn new(env: &Environment, profiles: &Profiles) -> Endpoints {
        let is_on =
            |key| env.or_profile(profiles, key).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let of_profile = |key| profiles.get(key).filter(|_| !is_on("ignore_configured_endpoint_urls"));
        let services = of_profile("services").and_then(|name| profiles.section("services", name));
        Endpoints {
            env: env.clone(),
            services: services.cloned().unwrap_or_default(),
            of_profile: of_profile("endpoint_url").map(str::to_string),
            is_fips: is_on("use_fips_endpoint"),
            is_dual_stack: is_on("use_dualstack_endpoint"),
        }
    }

    /// The endpoint that a variable or the profile gives a service, such as `glue`.
    pub fn named(&self, service: &str) -> Result<Option<String>, StoreError> {
        let own = format!("AWS_ENDPOINT_URL_{}", service.to_ascii_uppercase());
        for name in [own.as_str(), "AWS_ENDPOINT_URL"] {
            if let Some(url) = self.env.get(name) {
                return checked_url(name, url).map(Some);
            }
        }
        let url = self.services.get(&format!("{service}.endpoint_url")).or(self.of_profile.as_ref());
        url.map(|url| checked_url("the AWS profile's endpoint_url", url)).transpose()
    }

    /// AWS's own endpoint of a service.
    pub fn at_aws(&self, service: &str, region: &str) -> String {
        let partition = PARTITIONS.into_iter().find(|[start, ..]| region.starts_with(start));
        let [_, domain, dual_domain] = partition.unwrap_or(["", "amazonaws.com", "api.aws"]);

        // In GovCloud the plain hosts of these two are the FIPS ones.
        let is_plain_fips =
            region.starts_with("us-gov-") && matches!(service, "sts" | "sso") && !self.is_dual_stack;
        let fips = if self.is_fips && !is_plain_fips { "-fips" } else { "" };
        let host = if service == "sso" { "portal.sso" } else { service };

        match (self.is_dual_stack, service) {
            (false, _) => format!("https://{host}{fips}.{region}.{domain}"),
            (true, "s3") => format!("https://s3{fips}.dualstack.{region}.{domain}"),
            (true, _) => format!("https://{host}{fips}.{region}.{dual_domain}"),
        }
    }

    pub fn url(&self, service: &str, region: &str) -> Result<String, StoreError> {
        Ok(self.named(service)?.unwrap_or_else(|| self.at_aws(service, region)))
    }
}
