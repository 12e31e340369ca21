//! HTTP/1.0 requests to the servers that the run has started.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A response with a status below 400.
pub struct Response {
    head: String,
    pub body: String,
}

impl Response {
    /// The target of a redirection.
    pub fn location(&self) -> Result<&str> {
        let location = self.head.lines().find_map(|line| line.strip_prefix("Location: "));
        location.with_context(|| format!("no location in {:?}", self.head))
    }
}

/// Requests a page.
pub fn get(server: SocketAddr, path: &str) -> Result<Response> {
    request(server, "GET", path, "").with_context(|| format!("GET {path}"))
}

/// Submits a form that is already URL-encoded.
pub fn post(server: SocketAddr, path: &str, form: &str) -> Result<Response> {
    request(server, "POST", path, form).with_context(|| format!("POST {path}"))
}

fn request(server: SocketAddr, method: &str, path: &str, form: &str) -> Result<Response> {
    let mut stream = TcpStream::connect_timeout(&server, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let headers = format!(
        "Host: {server}\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: {}",
        form.len()
    );
    stream.write_all(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{form}").as_bytes())?;
    let mut text = String::new();
    stream.read_to_string(&mut text)?;
    let (head, body) = text.split_once("\r\n\r\n").context("the response is incomplete")?;
    let status: u16 = head.split(' ').nth(1).context("the response has no status")?.parse()?;
    ensure!(status < 400, "status {status}");
    Ok(Response {
        head: head.to_owned(),
        body: body.to_owned(),
    })
}
