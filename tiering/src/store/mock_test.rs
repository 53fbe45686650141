//! Mocks as much of S3 as the lake needs, on a local port, and records who requested what.
//!
//! Invariants:
//! - The mock gives the scripted responses first, and then answers as S3 would.
//! - An object is identified by the path of its request, so a name that is spelled another way is another object.

use std::collections::{BTreeMap, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Clone, Debug)]
pub struct SeenRequest {
    pub method: String,
    /// The host that was asked for; a proxy gets requests for any.
    pub host: String,
    /// Without escapes, with the bucket if it was in there.
    pub path: String,
    pub headers: BTreeMap<String, String>,
}

impl SeenRequest {
    /// The key that signed, or nothing.
    pub fn key(&self) -> &str {
        let authorization = self.headers.get("authorization");
        let credential = authorization.and_then(|header| header.split("Credential=").nth(1));
        credential.and_then(|credential| credential.split('/').next()).unwrap_or_default()
    }
}

/// The answer to the next request with this method. Status 0 closes the connection.
#[derive(Clone)]
struct ScriptedError {
    method: &'static str,
    status: u16,
    code: &'static str,
}

struct MockResponse {
    status: u16,
    /// The size of the object that was read, or else 0.
    object_size: usize,
    body: Vec<u8>,
}

impl MockResponse {
    fn ok(body: Vec<u8>) -> MockResponse {
        MockResponse { status: 200, object_size: 0, body }
    }

    fn error(status: u16, code: &str) -> MockResponse {
        let body = format!("<Error><Code>{code}</Code></Error>").into_bytes();
        MockResponse { status, object_size: 0, body }
    }
}

#[derive(Default)]
struct MockState {
    seen: Vec<SeenRequest>,
    objects: BTreeMap<String, Vec<u8>>,
    script: VecDeque<ScriptedError>,
    needs_condition: bool,
    overwrites: bool,
}

#[derive(Clone)]
pub struct MockS3 {
    pub address: String,
    state: Arc<Mutex<MockState>>,
}

impl MockS3 {
    pub fn start() -> MockS3 {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = MockS3 { address: listener.local_addr().unwrap().to_string(), state: Arc::default() };
        let served = mock.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let served = served.clone();
                std::thread::spawn(move || served.serve(stream));
            }
        });
        mock
    }

    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub fn seen(&self) -> Vec<SeenRequest> {
        self.state.lock().unwrap().seen.clone()
    }

    pub fn keys(&self) -> Vec<String> {
        self.state.lock().unwrap().objects.keys().cloned().collect()
    }

    pub fn put(&self, path: &str, bytes: &[u8]) {
        self.state.lock().unwrap().objects.insert(path.into(), bytes.into());
    }

    pub fn fail_next(&self, method: &'static str, status: u16, code: &'static str, times: usize) {
        self.state.lock().unwrap().script.extend(vec![ScriptedError { method, status, code }; times]);
    }

    pub fn needs_condition(&self) {
        self.state.lock().unwrap().needs_condition = true;
    }

    pub fn overwrites(&self) {
        self.state.lock().unwrap().overwrites = true;
    }

    fn serve(&self, stream: TcpStream) {
        let mut reader = BufReader::new(stream.try_clone().unwrap());
        let mut line = String::new();
        if reader.read_line(&mut line).unwrap_or(0) == 0 {
            return;
        }
        let words: Vec<String> = line.split(' ').map(str::to_string).collect();

        let mut headers = BTreeMap::new();
        loop {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            let Some((name, value)) = line.trim_end().split_once(':') else { break };
            headers.insert(name.to_ascii_lowercase(), value.trim().to_string());
        }

        let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();

        // A proxy gets the whole URL.
        let target = words[1]
            .split_once("://")
            .map_or(words[1].as_str(), |(_, rest)| rest.find('/').map_or("/", |at| &rest[at..]));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let host = headers.get("host").cloned().unwrap_or_default();
        let seen = SeenRequest { method: words[0].clone(), host, path: decoded(path), headers };

        let MockResponse { status, object_size, body: answer } = self.answer(&seen, query, body);
        if status == 0 {
            return;
        }
        let length = if seen.method == "HEAD" && status == 200 { object_size } else { answer.len() };
        let mut stream = stream;
        let _ = write!(
            stream,
            "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"e{object_size}\"\r\nLast-Modified: Fri, 18 Dec 2026 12:00:00 GMT\r\n\
             Content-Length: {length}\r\n\r\n"
        );
        let _ = stream.write_all(if seen.method == "HEAD" { b"" } else { &answer });
    }

    fn answer(&self, seen: &SeenRequest, query: &str, body: Vec<u8>) -> MockResponse {
        let mut state = self.state.lock().unwrap();
        state.seen.push(seen.clone());

        if let Some(at) = state.script.iter().position(|scripted| scripted.method == seen.method) {
            let ScriptedError { status, code, .. } = state.script.remove(at).unwrap();
            return MockResponse::error(status, code);
        }

        let found = state.objects.get(&seen.path).cloned();
        let has = |name: &str| seen.headers.contains_key(name);
        match seen.method.as_str() {
            "PUT" if state.needs_condition && !has("if-none-match") && !has("if-match") => {
                MockResponse::error(403, "AccessDenied")
            }
            "PUT" if has("if-none-match") && found.is_some() && !state.overwrites => {
                MockResponse::error(412, "PreconditionFailed")
            }
            "PUT" => {
                state.objects.insert(seen.path.clone(), body);
                MockResponse::ok(Vec::new())
            }
            // A delete of many objects at once.
            "POST" => {
                let body = String::from_utf8(body).unwrap();
                for key in body.split("<Key>").skip(1).filter_map(|rest| rest.split("</Key>").next()) {
                    let path = format!("{}/{}", seen.path.trim_end_matches('/'), xml_unescaped(key));
                    state.objects.remove(&path);
                }
                MockResponse::ok(b"<DeleteResult><Deleted><Key>all</Key></Deleted></DeleteResult>".to_vec())
            }
            "GET" if query.contains("list-type") => MockResponse::ok(listing_xml(&state, &seen.path, query)),
            _ => match found {
                Some(bytes) => MockResponse { status: 200, object_size: bytes.len(), body: bytes },
                None => MockResponse::error(404, "NoSuchKey"),
            },
        }
    }
}

fn xml_unescaped(text: &str) -> String {
    let escapes = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    escapes.iter().fold(text.to_string(), |text, (from, to)| text.replace(from, to))
}

fn decoded(text: &str) -> String {
    super::percent_decode(text).unwrap()
}

fn listing_xml(state: &MockState, bucket: &str, query: &str) -> Vec<u8> {
    let parameter = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let prefix = decoded(parameter("prefix").unwrap_or_default()).replace('+', " ");
    let bucket = format!("{}/", bucket.trim_end_matches('/'));

    let mut out = String::new();
    let mut folders = std::collections::BTreeSet::new();
    for (path, bytes) in &state.objects {
        let Some(key) = path.strip_prefix(&bucket).filter(|key| key.starts_with(&prefix)) else { continue };
        match key[prefix.len()..].split_once('/').filter(|_| parameter("delimiter").is_some()) {
            Some((folder, _)) => {
                folders.insert(format!("{prefix}{folder}/"));
            }
            None => {
                out += &format!(
                    "<Contents><Key>{key}</Key><Size>{}</Size><LastModified>2026-12-18T12:00:00.000Z</LastModified></Contents>",
                    bytes.len()
                )
            }
        }
    }

    for folder in folders {
        out += &format!("<CommonPrefixes><Prefix>{folder}</Prefix></CommonPrefixes>");
    }
    format!("<ListBucketResult>{out}</ListBucketResult>").into_bytes()
}
