//! The HTTP client of the commands, with its trust and its login.
//!
//! Invariants:
//! - Over TLS, a password is sent only if the certificate is for the host.
//! - No redirect leads out of TLS.
//! - The cluster's secret is never sent, only a pass for the one request.

use crate::cli::bearer::BearerFlags;
use crate::cli::profile::Profiles;
use crate::cli::{self, health};
use crate::cluster::{entry, notes};
use bytes::Bytes;
use client::{ClientError, Tokens};
use lipno_broker::clock::Clock;
use lipno_broker::config::{BrokerConfig, Secret};
use lipno_broker::security::tls::{self, Password, TlsConfig, Trust};
use lipno_broker::security::tokens;
use reqwest::header::LOCATION;
use reqwest::redirect::Policy;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use rustls::ClientConfig;
use rustls::sign::SingleCertAndKey;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The timeout for a broker that does not answer at all.
const CONNECT: Duration = Duration::from_secs(5);
/// The longest pause between two lines of an answer; a proof sends one every half second.
const SILENCE: Duration = Duration::from_secs(60);
/// The limit for an answer that is not a stream.
pub const ANSWER_BYTES_MAX: usize = lipno_broker::limits::HTTP_ANSWER_BYTES_MAX;
const FILE_BYTES_MAX: u64 = 4 << 20;
const REDIRECTS_MAX: usize = 10;
const IS_IT_THERE: &str = "; is the broker running, and is this its http.listeners?";

// The flags for a broker whose configs are not at hand. Clap would show a doc comment as the subcommand's text.
#[derive(Clone, Debug, Default, clap::Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Remote {
    /// Take the address and the login from this profile; see lipno profile
    #[arg(long, global = true, value_name = "NAME")]
    #[serde(skip)]
    profile: Option<String>,
    /// Address of a broker's HTTP port, with https:// before it for TLS [default: that of the broker with these configs]
    #[arg(long, global = true, value_name = "HOST:PORT")]
    pub(super) http: Option<String>,
    /// Log in as this user; not needed with the broker's own configs
    #[arg(long, global = true, value_name = "NAME")]
    pub(super) user: Option<String>,
    /// File with the user's password, or - for standard input
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) password_file: Option<PathBuf>,
    /// Certificates to trust, as PEM, PKCS12 or JKS [default: those in the broker's configs, else the system's]
    #[arg(long, global = true, value_name = "FILE")]
    pub(super) ca_file: Option<PathBuf>,
    /// File with the password of --ca-file
    #[arg(long, global = true, value_name = "FILE")]
    ca_password_file: Option<PathBuf>,
    /// Client certificate and its key, as PEM, PKCS12 or JKS; give it twice if these are two files
    #[arg(long, global = true, value_name = "FILE")]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cert_file: Vec<PathBuf>,
    /// File with the password of --cert-file and of its key
    #[arg(long, global = true, value_name = "FILE")]
    cert_password_file: Option<PathBuf>,
    #[command(flatten)]
    #[serde(skip_serializing_if = "BearerFlags::is_empty")]
    pub(super) bearer: BearerFlags,
}

impl Remote {
    /// The flags that `lipno sql` has, too.
    pub(super) fn of_sql(
        profile: Option<String>,
        http: Option<String>,
        user: Option<String>,
        password_file: Option<PathBuf>,
        ca_file: Option<PathBuf>,
        bearer: BearerFlags,
    ) -> Remote {
        Remote { profile, http, user, password_file, ca_file, bearer, ..Remote::default() }
    }

    /// Those of them that were given, with their values.
    pub(super) fn given(&self) -> Vec<(&'static str, PathBuf)> {
        let texts = [
            ("--profile", &self.profile),
            ("--http", &self.http),
            ("--user", &self.user),
            ("--token-url", &self.bearer.token_url),
            ("--token-scope", &self.bearer.token_scope),
            ("--token-audience", &self.bearer.token_audience),
        ];
        let texts = texts.map(|(flag, text)| (flag, text.as_ref().map(PathBuf::from)));
        let files = [
            ("--password-file", self.password_file.clone()),
            ("--ca-file", self.ca_file.clone()),
            ("--token-file", self.bearer.token_file.clone()),
        ];
        texts.into_iter().chain(files).filter_map(|(flag, value)| Some((flag, value?))).collect()
    }

    /// With a profile's values where flags give none. A login that flags give replaces the profile's as a whole.
    pub(super) fn with_profile(self, args: &cli::Args) -> Result<Remote, String> {
        if self.profile.is_none() && (self.http.is_some() || args.names_broker()) {
            return Ok(self);
        }
        let Some(saved) = Profiles::read()?.take(self.profile.as_deref())? else { return Ok(self) };

        let http = self.http.clone().or(saved.http.clone());
        let trusting = if self.ca_file.is_some() { &self } else { &saved };
        let ca_file = trusting.ca_file.clone();
        let ca_password_file = trusting.ca_password_file.clone();
        let password_file = self.password_file.clone();
        let login = if self.user.is_some() || !self.cert_file.is_empty() || !self.bearer.is_empty() {
            self
        } else {
            saved
        };
        let password_file = password_file.or(login.password_file.clone());
        Ok(Remote { profile: None, http, ca_file, ca_password_file, password_file, ..login })
    }

    /// As a profile keeps them: complete, and with paths that count in any folder.
    pub(super) fn for_saving(mut self) -> Result<Remote, String> {
        if self.http.is_none()
            || self.profile.is_some()
            || self.user.is_some() != self.password_file.is_some()
        {
            return Err("a profile needs --http, and --user only together with --password-file".into());
        }

        let files = [
            &mut self.password_file,
            &mut self.ca_file,
            &mut self.ca_password_file,
            &mut self.cert_password_file,
            &mut self.bearer.token_file,
        ];
        for path in
            files.into_iter().flatten().chain(&mut self.cert_file).filter(|path| *path != Path::new("-"))
        {
            let absolute = path.metadata().and_then(|_| std::path::absolute(&path));
            *path = absolute.map_err(|e| format!("{}: {e}", path.display()))?;
        }
        Ok(self)
    }

    /// The same as `client`, for a command that changes the cluster.
    pub async fn client_for_change(self, args: &cli::Args) -> Result<Client, String> {
        let flags = self.with_profile(args)?;
        if flags.http.is_none() {
            health::refuse_empty_folder(args)?;
        }
        flags.open(args).await
    }

    /// The client for these flags. `args` name the broker's configs.
    pub async fn client(self, args: &cli::Args) -> Result<Client, String> {
        self.with_profile(args)?.open(args).await
    }

    async fn open(self, args: &cli::Args) -> Result<Client, String> {
        let mut client = match &self.http {
            None => health::own(args)
                .await
                .map_err(|why| format!("{why}\n--http=HOST:PORT names a broker, too"))?,
            Some(address) => {
                // Uses configs only if a flag names them, because a pass must not go to whoever listens at an arbitrary address.
                let is_named = args.config.is_some() || args.data_dir.is_some();
                let config = is_named.then(|| health::config(args)).transpose()?;
                Client::new(url(address), config.as_ref())
            }
        };
        let login = match (&self.user, &self.password_file) {
            (Some(user), Some(file)) => Some((user.clone(), password("--password-file", file)?)),
            (None, None) => None,
            _ => return Err("--user and --password-file are needed together".into()),
        };
        let ca_password_file = self.ca_password_file.as_deref().filter(|_| self.bearer.token_url.is_some());
        let ca_password = store_password("--ca-password-file", ca_password_file)?;

        match (self.bearer.tokens(login.as_ref(), self.ca_file.as_deref(), &ca_password)?, login) {
            (Some(tokens), _) => client.proof = Proof::Token(tokens),
            (None, Some((user, password))) => client.proof = Proof::Password(user, password),
            (None, None) if self.cert_file.is_empty() => {}
            (None, None) => client.proof = Proof::None(String::new()),
        }
        Ok(Client { flags: self, ..client })
    }
}

/// An address as people write it, also one of a proxy.
pub(crate) fn url(address: &str) -> String {
    let scheme = if address.contains("://") { "" } else { "http://" };
    format!("{scheme}{}", address.trim_end_matches('/'))
}

pub(super) fn read(flag: &str, path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = match path == Path::new("-") {
        true => std::io::stdin().take(FILE_BYTES_MAX).read_to_end(&mut bytes),
        false => std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)),
    };
    read.map(|_| bytes).map_err(|e| format!("{flag} {}: {e}", path.display()))
}

pub(super) fn password(flag: &str, file: &Path) -> Result<Secret, String> {
    let whole = Secret::new(read(flag, file)?);
    let text = whole.reveal_text().ok_or_else(|| format!("{flag} {} is not UTF-8", file.display()))?;
    Ok(Secret::new(text.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n'])))
}

fn store_password(flag: &'static str, file: Option<&Path>) -> Result<Password, String> {
    Ok(Password::new(flag, file.map(|file| password(flag, file)).transpose()?))
}

/// How requests authenticate.
enum Proof {
    /// No login. Has the reason if the cluster's secret could not be read, which is shown only if the broker asks for a login.
    None(String),
    Owner(Secret),
    Password(String, Secret),
    Token(Arc<dyn Tokens>),
}

pub struct Client {
    /// Scheme, host and port.
    pub url: String,
    proof: Proof,
    tls: Option<TlsConfig>,
    flags: Remote,
    /// Keeps its connections, for the many requests of Kafka's protocol.
    lasting: OnceLock<Result<reqwest::Client, String>>,
}

impl Client {
    /// With a broker's configs it asks as the owner of that broker's folder.
    pub fn new(url: String, config: Option<&BrokerConfig>) -> Client {
        let secret = config.map_or(Ok(None), |c| match entry::configured_secret(c)? {
            None => notes::read_secret(&c.metadata_log_dir.join(notes::SECRET)),
            configured => Ok(configured),
        });
        let proof = match secret {
            Ok(secret) => secret.map_or(Proof::None(String::new()), Proof::Owner),
            Err(why) => Proof::None(format!("\n{why}")),
        };
        Client {
            url,
            proof,
            tls: config.and_then(|c| c.security.http_tls.clone()),
            flags: Remote::default(),
            lasting: OnceLock::new(),
        }
    }

    /// Whether requests carry a pass.
    pub fn is_owner(&self) -> bool {
        matches!(self.proof, Proof::Owner(_))
    }

    /// `None` if the system's certificates are to be trusted.
    fn trust(&self, checks_name: bool) -> Result<Option<ClientConfig>, String> {
        let trusted = match (&self.flags.ca_file, &self.tls) {
            (Some(file), _) => {
                let password = store_password("--ca-password-file", self.flags.ca_password_file.as_deref())?;
                tls::trusted(&read("--ca-file", file)?, &password)
                    .map_err(|why| format!("--ca-file {}: {why}", file.display()))?
            }
            (None, Some(own)) => [own.own_certificates()?, own.trusted_certificates()?].concat(),
            (None, None) if self.flags.cert_file.is_empty() => return Ok(None),
            (None, None) => return Err("--cert-file needs --ca-file".into()),
        };
        let config = ClientConfig::builder_with_provider(Arc::new(tls::provider()));
        let config = config.with_safe_default_protocol_versions().map_err(|e| e.to_string())?;
        let config =
            config.dangerous().with_custom_certificate_verifier(Trust::new(trusted)?.of_servers(checks_name));
        let files: Vec<&Path> = self.flags.cert_file.iter().map(PathBuf::as_path).collect();
        Ok(Some(match files.is_empty() {
            true => config.with_no_client_auth(),
            false => {
                let password =
                    store_password("--cert-password-file", self.flags.cert_password_file.as_deref())?;
                config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(tls::identity(
                    &files, &password,
                )?)))
            }
        }))
    }

    pub(super) fn user_and_password(&self) -> Option<(&str, &str)> {
        let Proof::Password(user, password) = &self.proof else { return None };
        Some((user, password.reveal_text()?))
    }

    pub(super) fn tokens(&self) -> Option<Arc<dyn Tokens>> {
        if let Proof::Token(tokens) = &self.proof { Some(tokens.clone()) } else { None }
    }

    pub(super) fn has_only_certificate(&self) -> bool {
        !self.flags.cert_file.is_empty() && matches!(self.proof, Proof::None(_))
    }

    /// The same trust and client certificate for Kafka's listeners.
    pub(super) fn tls_for_listeners(&self) -> Result<Arc<ClientConfig>, String> {
        if let Some(config) = self.trust(true)? {
            return Ok(config.into());
        }

        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        let config = ClientConfig::builder_with_provider(Arc::new(tls::provider()));
        let config = config.with_safe_default_protocol_versions().map_err(|e| e.to_string())?;
        Ok(config.with_root_certificates(roots).with_no_client_auth().into())
    }

    fn pass(&self, method: &Method, target: &str) -> Option<String> {
        let Proof::Owner(secret) = &self.proof else { return None };
        Some(tokens::pass(secret, method.as_str(), target, Clock::new().now().wall_ms))
    }

    /// A GET that takes any certificate, as other probes do: the key store may have changed before the broker has seen it, or
    /// be unreadable here. So it sends no password.
    pub async fn probe(&self, path: &str, within: Duration) -> reqwest::Result<Response> {
        let client =
            builder().timeout(within).tls_built_in_root_certs(false).danger_accept_invalid_certs(true);
        let request = client.build()?.get(format!("{}{path}", self.url));
        match self.pass(&Method::GET, path) {
            Some(pass) => request.bearer_auth(pass).send().await,
            None => request.send().await,
        }
    }

    /// `is_first`: no redirect has led here.
    fn connections(&self, has_tls: bool, is_first: bool) -> Result<reqwest::Client, String> {
        // One's own broker is asked at a loopback address, which its certificate need not name.
        let is_own = is_first
            && self.flags.http.is_none()
            && self.flags.user.is_none()
            && self.flags.bearer.is_empty();
        let client = match if has_tls { self.trust(!is_own)? } else { None } {
            Some(config) => builder().use_preconfigured_tls(config),
            None => builder().tls_built_in_root_certs(has_tls),
        };
        client.build().map_err(|e| told(&e))
    }

    async fn with_login(
        &self,
        request: RequestBuilder,
        pass: Option<&str>,
    ) -> Result<RequestBuilder, ClientError> {
        Ok(match (&self.proof, pass) {
            (Proof::Token(tokens), _) => request.bearer_auth(tokens.token().await?),
            (Proof::Password(user, password), _) => request.basic_auth(user, password.reveal_text()),
            (_, Some(pass)) => request.bearer_auth(pass),
            _ => request,
        })
    }

    /// Posts a Kafka request, and returns the response.
    pub(super) async fn exchange(&self, target: &str, frame: Bytes) -> Result<Bytes, ClientError> {
        let client = self.lasting.get_or_init(|| self.connections(self.url.starts_with("https://"), true));
        let request =
            client.as_ref().map_err(ClientError::refused)?.post(format!("{}{target}", self.url)).body(frame);
        let request = self.with_login(request, self.pass(&Method::POST, target).as_deref()).await?;
        let answer = request.send().await.map_err(|e| ClientError::NoAnswer(told(&e)))?;

        match answer.status() {
            StatusCode::OK => body_of(answer).await.map(Bytes::from).map_err(ClientError::NoAnswer),
            status if status.is_server_error() => Err(ClientError::NoAnswer(self.refusal(answer).await)),
            StatusCode::TOO_MANY_REQUESTS => Err(ClientError::Code {
                code: protocol::ErrorCode::THROTTLING_QUOTA_EXCEEDED,
                message: self.refusal(answer).await,
            }),
            _ => Err(ClientError::refused(self.refusal(answer).await)),
        }
    }

    async fn send_once(
        &self,
        method: &Method,
        url: &Url,
        pass: Option<&str>,
        is_first: bool,
        body: Option<&Value>,
    ) -> Result<Response, String> {
        let request =
            self.connections(url.scheme() == "https", is_first)?.request(method.clone(), url.clone());
        let request = match body {
            Some(body) => request.header("content-type", "application/json").body(body.to_string()),
            None => request,
        };
        let request = self.with_login(request, pass).await.map_err(|e| e.to_string())?;
        request.send().await.map_err(|e| match told(&e) {
            why if why.contains("UnknownIssuer") => {
                format!("{why}; --ca-file names the certificates to trust")
            }
            why if why.contains("ertificate") => why,
            why => why + IS_IT_THERE,
        })
    }

    /// Returns a successful answer, or the broker's error message. Follows redirects with the same login.
    pub async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, String)],
    ) -> Result<Response, String> {
        self.send_with(method, path, query, None).await
    }

    /// The same with a body.
    pub async fn send_with(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, String)],
        body: Option<&Value>,
    ) -> Result<Response, String> {
        let answer = self.follow(method, path, query, body).await?;
        if answer.status().is_success() { Ok(answer) } else { Err(self.refusal(answer).await) }
    }

    /// The JSON at a path; `None` if there is none.
    pub(super) async fn get_if_there(
        &self,
        path: &str,
        query: &[(&str, String)],
    ) -> Result<Option<Value>, String> {
        let answer = self.follow(Method::GET, path, query, None).await?;
        match answer.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status if status.is_success() => whole(answer).await.map(Some),
            _ => Err(self.refusal(answer).await),
        }
    }

    /// The first answer that is no redirect.
    async fn follow(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, String)],
        body: Option<&Value>,
    ) -> Result<Response, String> {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
        let target = if query.is_empty() { path.to_string() } else { format!("{path}?{query}") };
        let mut url =
            Url::parse(&format!("{}{target}", self.url)).map_err(|e| format!("the address is wrong: {e}"))?;
        let pass = self.pass(&method, &target);
        for hop in 0..=REDIRECTS_MAX {
            let answer = self.send_once(&method, &url, pass.as_deref(), hop == 0, body).await?;
            let next = answer.headers().get(LOCATION).filter(|_| answer.status().is_redirection());
            match next.and_then(|next| url.join(next.to_str().ok()?).ok()) {
                Some(next) if url.scheme() == "https" && next.scheme() != "https" => {
                    return Err(format!("the answer points to {next}, which has no TLS"));
                }
                Some(next) => url = next,
                None => return Ok(answer),
            }
        }
        Err(format!("more than {REDIRECTS_MAX} redirects"))
    }

    async fn refusal(&self, answer: Response) -> String {
        let status = answer.status();
        // A proxy's refusal is no JSON.
        let body = whole(answer).await.unwrap_or_default();
        match (body.get("error").or(body.get("message")).and_then(Value::as_str), &self.proof) {
            (Some(why), Proof::None(unread)) if status == StatusCode::UNAUTHORIZED => {
                format!(
                    "{why}\nGive the broker's --config, or --user and --password-file, or --token-file, or --cert-file{unread}"
                )
            }
            (Some(why), _) => why.to_string(),
            (None, _) => format!("the answer is {status}{IS_IT_THERE}"),
        }
    }
}

fn builder() -> reqwest::ClientBuilder {
    reqwest::Client::builder()
        .connect_timeout(CONNECT)
        .read_timeout(SILENCE)
        .redirect(Policy::none())
        .no_proxy()
}

/// A failure with its causes.
pub fn told(e: &dyn std::error::Error) -> String {
    e.source().map_or_else(|| e.to_string(), |cause| format!("{e}: {}", told(cause)))
}

async fn body_of(mut answer: Response) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    while let Some(bytes) = answer.chunk().await.map_err(|e| told(&e))? {
        body.extend_from_slice(&bytes);
        if body.len() > ANSWER_BYTES_MAX {
            return Err("the answer is too large".into());
        }
    }
    Ok(body)
}

/// The body of an answer that is one JSON value.
pub async fn whole(answer: Response) -> Result<Value, String> {
    serde_json::from_slice(&body_of(answer).await?).map_err(|e| format!("the answer is not JSON: {e}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_as_people_write_them() {
        for address in ["h:1", "http://h:1", "http://h:1/"] {
            assert_eq!(url(address), "http://h:1");
        }
        assert_eq!(url("https://lake.example.com"), "https://lake.example.com");
    }
}
