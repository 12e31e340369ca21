//! A scripted HTTP server on loopback.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use object_store::{Access, Bucket, Credentials};
use rustls::{ServerConfig, ServerConnection, StreamOwned};

pub struct Server {
    pub url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// Gives these responses in order, and then repeats the last one.
    pub fn start(script: &[String]) -> Server {
        Server::with_tls(script, None)
    }

    pub fn with_tls(script: &[String], tls: Option<Arc<ServerConfig>>) -> Server {
        let (listener, script) = (TcpListener::bind("127.0.0.1:0").unwrap(), script.to_vec());
        let scheme = if tls.is_some() { "https" } else { "http" };
        let server = Server {
            url: format!("{scheme}://{}", listener.local_addr().unwrap()),
            requests: Arc::default(),
        };
        let requests = server.requests.clone();
        std::thread::spawn(move || {
            for (index, stream) in listener.incoming().enumerate() {
                let (stream, response) = (stream.unwrap(), &script[index.min(script.len() - 1)]);
                let served = match tls.clone() {
                    Some(tls) => serve(
                        StreamOwned::new(ServerConnection::new(tls).unwrap(), stream),
                        response,
                        &requests,
                    ),
                    None => serve(stream, response, &requests),
                };
                served.unwrap_or_else(|error| eprintln!("server: {error}"));
            }
        });
        server
    }

    /// The request line and the headers of each request so far.
    pub fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap().clone()
    }

    #[track_caller]
    pub fn assert_last_request_has(&self, text: &str) {
        let request = self.requests().pop().expect("a request");
        assert!(request.contains(text), "no {text:?} in {request}");
    }

    pub fn access(&self) -> Access {
        Access {
            endpoint: Some(self.url.clone()),
            credentials: Some(Credentials {
                key: "hush-key".into(),
                secret: "hush-secret".into(),
                token: None,
            }),
            ..Access::default()
        }
    }
}

fn serve(stream: impl Read + Write, response: &str, requests: &Mutex<Vec<String>>) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while !head.ends_with("\r\n\r\n") && 0 < reader.read_line(&mut head)? {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    reader.read_exact(&mut vec![0; length.unwrap_or("0").parse().unwrap()])?;
    requests.lock().unwrap().push(head);
    reader.get_mut().write_all(response.as_bytes())?;
    reader.get_mut().flush()
}

pub fn response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().flat_map(|header| [header, "\r\n"]).collect();
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n{headers}\r\n{body}",
        body.len()
    )
}

pub fn ok(body: &str) -> String {
    response(200, &["etag: \"1\""], body)
}

/// An error that repeats the access key, as Amazon's do.
pub fn refusal(status: u16, code: &str, message: &str) -> String {
    response(
        status,
        &[],
        &format!("<Error><Code>{code}</Code><Message>{message} hush-key</Message></Error>"),
    )
}

pub fn bucket(access: &Access) -> Bucket {
    Bucket::new("backups", "shop/", access).unwrap()
}

pub fn write_file(name: &str, content: &str) -> PathBuf {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("bucket-{name}"));
    std::fs::write(&path, content).unwrap();
    path
}
