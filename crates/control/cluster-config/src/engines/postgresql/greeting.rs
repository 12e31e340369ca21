//! Whether PostgreSQL takes connections, judged as `pg_isready` does. To start that program takes longer than the answer.

use std::io::{self, Read, Write};
use std::net::TcpStream;

use bytes::BytesMut;
use postgres_protocol::message::frontend;

use super::USUAL_NAME;
use crate::engines::GREETING_LIMIT;

/// The field of an error that has the SQLSTATE `cannot_connect_now`: the server starts or ends, or the endpoint has none.
const CANNOT_CONNECT_NOW: &[u8] = b"C57P03";

/// A refusal is an answer, and so is the question for a password.
pub(super) fn answers(port: u16) -> bool {
    TcpStream::connect(("127.0.0.1", port)).and_then(greet).unwrap_or(false)
}

fn greet(mut server: TcpStream) -> io::Result<bool> {
    server.set_read_timeout(Some(GREETING_LIMIT))?;
    let mut said = BytesMut::new();
    frontend::startup_message([("user", USUAL_NAME), ("database", USUAL_NAME)], &mut said)?;
    server.write_all(&said.split())?;
    let mut is_trusted = false;
    loop {
        let (kind, body) = next_message(&mut server)?;
        match kind {
            b'E' => return Ok(!body.split(|byte| *byte == 0).any(|field| field == CANNOT_CONNECT_NOW)),
            b'R' if body == [0; 4] => is_trusted = true,
            b'Z' => {
                // Otherwise PostgreSQL logs a client that broke off.
                frontend::terminate(&mut said);
                return server.write_all(&said).map(|()| true);
            }
            _ if !is_trusted => return Ok(kind == b'R'),
            _ => {}
        }
    }
}

fn next_message(server: &mut impl Read) -> io::Result<(u8, Vec<u8>)> {
    let mut header = [0; 5];
    server.read_exact(&mut header)?;
    let ([kind, length @ ..], mut body) = (header, Vec::new());
    let bytes = u32::from_be_bytes(length).saturating_sub(4);
    server.take(bytes.into()).read_to_end(&mut body)?;
    Ok((kind, body))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// The judgement of a server that says this and no more, and what it has heard behind the first message.
    fn judged(messages: &[(u8, &[u8])]) -> (bool, Vec<u8>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let asking = std::thread::spawn(move || answers(port));
        let mut client = listener.accept().unwrap().0;
        for (kind, body) in messages {
            let length = (body.len() as u32 + 4).to_be_bytes();
            client.write_all(&[&[*kind][..], &length, body].concat()).unwrap();
        }
        client.shutdown(std::net::Shutdown::Write).unwrap();
        let mut heard = Vec::new();
        client.read_to_end(&mut heard).unwrap();
        let first_bytes = u32::from_be_bytes(*heard.first_chunk().unwrap());
        (asking.join().unwrap(), heard.split_off(first_bytes as usize))
    }

    #[test]
    fn only_a_server_that_cannot_take_anybody_does_not_answer() {
        assert!(judged(&[(b'R', b"\0\0\0\x0aSCRAM-SHA-256\0\0")]).0);
        assert!(judged(&[(b'E', b"SFATAL\0C28000\0Mno entry for C57P03\0\0")]).0);
        assert!(!judged(&[(b'E', b"SFATAL\0C57P03\0Mstarting up\0\0")]).0);
        assert!(!judged(&[(b'H', b"another protocol")]).0);
        assert!(!judged(&[]).0);
        let trusted = judged(&[(b'R', &[0; 4]), (b'S', b"a\0b\0"), (b'Z', b"I")]);
        assert_eq!(trusted, (true, b"X\0\0\0\x04".to_vec()));
    }
}
