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
pub struct Seen {
    pub method: String,
    /// The host that was asked for; a proxy gets requests for any.
    pub host: String,
    /// Without escapes, with the bucket if it was in there.
    pub path: String,
    pub headers: BTreeMap<String, String>,
}

impl Seen {
    /// The key that signed, or nothing.
    pub fn key(&self) -> &str {
        let of =
            |text: &'static str| self.headers.get("authorization")?.split(text).nth(1)?.split('/').next();
        of("Credential=").unwrap_or_default()
    }
}

#[derive(Default)]
struct State {
    seen: Vec<Seen>,
    objects: BTreeMap<String, Vec<u8>>,
    /// Answers to the next requests of a method: status and error code; status 0 closes the connection.
    script: VecDeque<(&'static str, u16, &'static str)>,
    needs_condition: bool,
    overwrites: bool,
}

#[derive(Clone)]
pub struct Mock {
    pub address: String,
    state: Arc<Mutex<State>>,
}

impl Mock {
    pub fn start() -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock = Mock { address: listener.local_addr().unwrap().to_string(), state: Arc::default() };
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

    pub fn seen(&self) -> Vec<Seen> {
        self.state.lock().unwrap().seen.clone()
    }

    pub fn keys(&self) -> Vec<String> {
        self.state.lock().unwrap().objects.keys().cloned().collect()
    }

    pub fn put(&self, path: &str, bytes: &[u8]) {
        self.state.lock().unwrap().objects.insert(path.into(), bytes.into());
    }

    pub fn says(&self, method: &'static str, status: u16, code: &'static str, times: usize) {
        self.state.lock().unwrap().script.extend(vec![(method, status, code); times]);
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
        let length = headers.get("content-length").map_or(0, |l| l.parse().unwrap());
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        // A proxy gets the whole URL.
        let target = words[1]
            .split_once("://")
            .map_or(words[1].as_str(), |(_, rest)| rest.find('/').map_or("/", |at| &rest[at..]));
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let host = headers.get("host").cloned().unwrap_or_default();
        let seen = Seen { method: words[0].clone(), host, path: decoded(path), headers };
        let (status, head, answer) = self.answer(&seen, query, body);
        if status == 0 {
            return;
        }
        let length =
            if seen.method == "HEAD" && status == 200 { head.clone() } else { answer.len().to_string() };
        let mut stream = stream;
        let _ = write!(
            stream,
            "HTTP/1.1 {status} X\r\nConnection: close\r\nETag: \"e{head}\"\r\nLast-Modified: Fri, 18 Dec 2026 12:00:00 GMT\r\n\
             Content-Length: {length}\r\n\r\n"
        );
        let _ = stream.write_all(if seen.method == "HEAD" { b"" } else { &answer });
    }

    /// Status, the object's size, and the body.
    fn answer(&self, seen: &Seen, query: &str, body: Vec<u8>) -> (u16, String, Vec<u8>) {
        let mut state = self.state.lock().unwrap();
        state.seen.push(seen.clone());
        let error = |status: u16, code: &str| {
            (status, "0".to_string(), format!("<Error><Code>{code}</Code></Error>").into_bytes())
        };
        if let Some(at) = state.script.iter().position(|(method, ..)| *method == seen.method) {
            let (_, status, code) = state.script.remove(at).unwrap();
            return error(status, code);
        }
        let found = state.objects.get(&seen.path).cloned();
        let has = |name: &str| seen.headers.contains_key(name);
        match seen.method.as_str() {
            "PUT" if state.needs_condition && !has("if-none-match") && !has("if-match") => {
                error(403, "AccessDenied")
            }
            "PUT" if has("if-none-match") && found.is_some() && !state.overwrites => {
                error(412, "PreconditionFailed")
            }
            "PUT" => {
                state.objects.insert(seen.path.clone(), body);
                (200, "0".into(), Vec::new())
            }
            // Many at once.
            "POST" => {
                let body = String::from_utf8(body).unwrap();
                for key in body.split("<Key>").skip(1).filter_map(|rest| rest.split("</Key>").next()) {
                    let path = format!("{}/{}", seen.path.trim_end_matches('/'), plain(key));
                    state.objects.remove(&path);
                }
                (200, "0".into(), b"<DeleteResult><Deleted><Key>all</Key></Deleted></DeleteResult>".to_vec())
            }
            "GET" if query.contains("list-type") => (200, "0".into(), listed(&state, &seen.path, query)),
            _ => match found {
                Some(bytes) => (200, bytes.len().to_string(), bytes),
                None => error(404, "NoSuchKey"),
            },
        }
    }
}

/// Without XML's escapes.
fn plain(text: &str) -> String {
    let escapes = [("&lt;", "<"), ("&gt;", ">"), ("&quot;", "\""), ("&apos;", "'"), ("&amp;", "&")];
    escapes.iter().fold(text.to_string(), |text, (from, to)| text.replace(from, to))
}

fn decoded(text: &str) -> String {
    super::percent_decode(text).unwrap()
}

fn listed(state: &State, bucket: &str, query: &str) -> Vec<u8> {
    let of = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let prefix = decoded(of("prefix").unwrap_or_default()).replace('+', " ");
    let bucket = format!("{}/", bucket.trim_end_matches('/'));
    let mut out = String::new();
    let mut folders = std::collections::BTreeSet::new();
    for (path, bytes) in &state.objects {
        let Some(key) = path.strip_prefix(&bucket).filter(|key| key.starts_with(&prefix)) else { continue };
        match key[prefix.len()..].split_once('/').filter(|_| of("delimiter").is_some()) {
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
