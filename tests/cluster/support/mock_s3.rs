//! An S3 server on loopback that fails on request: just enough of the protocol for backups.
//!
//! Checks no signature, has one bucket, and serves one request on each connection.
//!
//! Invariant: a command from `MockS3::configure` has an explicit endpoint and static credentials, so it asks no other host.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    List,
    Head,
    Get,
    Begin,
    Part,
    Complete,
    Abort,
}

/// What the server does with one request.
pub enum Behaviour {
    Serve,
    Fail(u16),
    Delay(Duration),
    Hang,
}

type Script = Box<dyn FnMut(Operation) -> Behaviour + Send>;

#[derive(Default)]
pub struct State {
    pub objects: BTreeMap<String, Vec<u8>>,
    /// The parts of each incomplete upload, by the name of its object.
    pub uploads: BTreeMap<String, BTreeMap<u32, Vec<u8>>>,
    pub requests: Vec<Operation>,
    script: Option<Script>,
}

pub struct MockS3 {
    endpoint: String,
    state: Arc<Mutex<State>>,
    _server: JoinSet<()>,
}

impl MockS3 {
    pub async fn start(tls: Option<TlsAcceptor>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address: SocketAddr = listener.local_addr().expect("an address");
        let scheme = if tls.is_some() { "https" } else { "http" };
        let state = Arc::<Mutex<State>>::default();
        let mut server = JoinSet::new();
        server.spawn(accept(listener, tls, Arc::clone(&state)));
        Self {
            endpoint: format!("{scheme}://{address}"),
            state,
            _server: server,
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no panic")
    }

    /// Decides what happens to each request from now on.
    pub fn script(&self, script: impl FnMut(Operation) -> Behaviour + Send + 'static) {
        self.state().script = Some(Box::new(script));
    }

    /// Points a command at this server.
    pub fn configure(&self, command: &mut Command) {
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("AWS_") {
                command.env_remove(name);
            }
        }
        command.envs([
            ("AWS_ENDPOINT", self.endpoint.as_str()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_REGION", "us-east-1"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
            ("NO_PROXY", "127.0.0.1"),
        ]);
    }
}

async fn accept(listener: TcpListener, tls: Option<TlsAcceptor>, state: Arc<Mutex<State>>) {
    let mut connections = JoinSet::new();
    while let Ok((socket, _)) = listener.accept().await {
        let tls = tls.clone();
        let state = Arc::clone(&state);
        connections.spawn(async move {
            match tls {
                Some(tls) => serve(tls.accept(socket).await?, &state).await,
                None => serve(socket, &state).await,
            }
        });
    }
}

async fn serve(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    state: &Mutex<State>,
) -> io::Result<()> {
    let mut socket = BufReader::new(socket);
    let request = Request::read(&mut socket).await?;
    let operation = request.operation();
    let behaviour = {
        let mut state = state.lock().expect("no panic");
        state.requests.push(operation);
        let script = state.script.as_mut();
        script.map_or(Behaviour::Serve, |script| script(operation))
    };
    match behaviour {
        Behaviour::Delay(delay) => tokio::time::sleep(delay).await,
        Behaviour::Hang => std::future::pending().await,
        Behaviour::Serve | Behaviour::Fail(_) => {}
    }
    let (status, headers, body) = match behaviour {
        Behaviour::Fail(status) => (status, String::new(), Vec::new()),
        _ => state.lock().expect("no panic").answer(request),
    };
    let head = format!(
        "HTTP/1.1 {status} Mock\r\nconnection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{headers}content-length: {}\r\n\r\n",
        body.len()
    );
    socket.write_all(head.as_bytes()).await?;
    if operation != Operation::Head {
        socket.write_all(&body).await?;
    }
    socket.shutdown().await
}

struct Request {
    method: String,
    /// Within the bucket.
    name: String,
    query: BTreeMap<String, String>,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Request {
    async fn read(socket: &mut BufReader<impl AsyncRead + Unpin>) -> io::Result<Self> {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            socket.read_line(&mut line).await?;
            if line.trim().is_empty() {
                break;
            }
            lines.push(line);
        }
        let (first, headers) = lines.split_first().ok_or(io::ErrorKind::UnexpectedEof)?;
        let words: Vec<&str> = first.split(' ').collect();
        let (path, query) = words[1].split_once('?').unwrap_or((words[1], ""));
        let pair = |text: &str, separator: char| {
            let (name, value) = text.split_once(separator).unwrap_or((text, ""));
            (name.to_lowercase(), value.trim().to_owned())
        };
        let headers: BTreeMap<_, _> = headers.iter().map(|line| pair(line, ':')).collect();
        let length = headers.get("content-length");
        let mut body = vec![0; length.map_or(0, |length| length.parse().expect("a number"))];
        socket.read_exact(&mut body).await?;
        Ok(Self {
            method: words[0].to_owned(),
            name: path.splitn(3, '/').nth(2).unwrap_or_default().to_owned(),
            query: query.split('&').map(|text| pair(text, '=')).collect(),
            headers,
            body,
        })
    }

    fn operation(&self) -> Operation {
        match (self.method.as_str(), self.query.contains_key("uploadid")) {
            ("GET", _) if self.query.contains_key("list-type") => Operation::List,
            ("GET", _) => Operation::Get,
            ("HEAD", _) => Operation::Head,
            ("POST", false) if self.query.contains_key("uploads") => Operation::Begin,
            ("PUT", true) => Operation::Part,
            ("POST", true) => Operation::Complete,
            ("DELETE", true) => Operation::Abort,
            _ => panic!("the mock does not serve {} {:?}", self.method, self.query),
        }
    }
}

impl State {
    /// The status, further headers, and the body.
    fn answer(&mut self, request: Request) -> (u16, String, Vec<u8>) {
        let ok = |body: &str| (200, String::new(), body.as_bytes().to_vec());
        let missing = (404, String::new(), Vec::new());
        match request.operation() {
            Operation::List => {
                let mut xml = "<ListBucketResult>".to_owned();
                for (name, bytes) in &self.objects {
                    xml += &format!(
                        "<Contents><Key>{name}</Key><Size>{}</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                        bytes.len()
                    );
                }
                ok(&(xml + "</ListBucketResult>"))
            }
            Operation::Head => match self.objects.get(&request.name) {
                Some(bytes) => (200, String::new(), bytes.clone()),
                None => missing,
            },
            Operation::Get => {
                let bytes = &self.objects[&request.name];
                let range = request.headers["range"].trim_start_matches("bytes=");
                let (first, last) = range.split_once('-').expect("a range");
                let [first, last] = [first, last].map(|at| at.parse::<usize>().expect("a number"));
                let header = format!("content-range: bytes {range}/{}\r\n", bytes.len());
                (206, header, bytes[first..=last].to_vec())
            }
            Operation::Begin => {
                self.uploads.insert(request.name, BTreeMap::new());
                ok(
                    "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>",
                )
            }
            Operation::Part => {
                let Some(parts) = self.uploads.get_mut(&request.name) else {
                    return missing;
                };
                let number = request.query["partnumber"].parse().expect("a number");
                parts.insert(number, request.body);
                ok("")
            }
            Operation::Complete => {
                let Some(parts) = self.uploads.remove(&request.name) else {
                    return missing;
                };
                let bytes = parts.into_values().collect::<Vec<_>>().concat();
                self.objects.insert(request.name, bytes);
                ok("<CompleteMultipartUploadResult><ETag>1</ETag></CompleteMultipartUploadResult>")
            }
            Operation::Abort => {
                self.uploads.remove(&request.name);
                (204, String::new(), Vec::new())
            }
        }
    }
}
