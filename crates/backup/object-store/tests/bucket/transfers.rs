//! Downloads that break, and uploads that fail.

use object_store::{Access, Download, Encryption, Key, Patience, StoreError, Transfer, Upload};

use crate::server::{Server, ok, refusal, response};

const BROKEN: &str = "HTTP/1.1 200 X\r\netag: \"1\"\r\ncontent-length: 6\r\n\r\nabc";
const CHUNKED: &str = "HTTP/1.1 200 X\r\nconnection: close\r\ntransfer-encoding: chunked\r\n\r\n3\r\nabc\r\n";
const REST: &str = "content-range: bytes 3-5/6";

fn transfer(access: &Access) -> Transfer<'static> {
    Transfer::new("data", access, Patience::DAEMON, &|| false).unwrap()
}

fn download(server: &Server) -> Result<String, StoreError> {
    let transfer = transfer(&server.access());
    let (mut download, mut content) = (Download::new(&transfer, Key::new("%2e%2e/a b?#").unwrap()), Vec::new());
    while let piece @ [_, ..] = &download.next_piece()?[..] {
        content.extend_from_slice(piece);
    }
    Ok(String::from_utf8(content).unwrap())
}

fn initiated() -> String {
    ok("<InitiateMultipartUploadResult><UploadId>7</UploadId></InitiateMultipartUploadResult>")
}

#[test]
fn a_download_resumes_where_it_broke() {
    let server = Server::start(&[
        BROKEN.to_owned(),
        refusal(503, "SlowDown", ""),
        response(206, &["etag: \"1\"", REST], "def"),
    ]);
    assert_eq!(download(&server).unwrap(), "abcdef");
    server.assert_last_request_has("GET /data/%252e%252e/a%20b%3F%23 HTTP");
    server.assert_last_request_has("range: bytes=3-\r\n");
}

#[test]
fn only_a_whole_version_of_the_file_is_accepted() {
    for (first, second, expected) in [
        (BROKEN, response(206, &["etag: \"2\"", REST], "DEF"), "has changed"),
        (BROKEN, ok("abcdef"), "does not send the rest"),
        (BROKEN, refusal(404, "NoSuchKey", ""), "NoSuchKey"),
        (BROKEN, response(307, &["location: /elsewhere"], ""), "redirects"),
        (CHUNKED, ok("abcdef"), "no size and ETag"),
    ] {
        let error = download(&Server::start(&[first.to_owned(), second])).unwrap_err().what;
        assert!(error.contains(expected) && !error.contains("hush"), "{error}");
    }
    let server = Server::start(&[
        "HTTP/1.1 200 X\r\n\r\nno length".to_owned(),
        response(200, &["content-type: text/html"], "<p>Maintenance"),
        response(204, &[], ""),
        format!("{CHUNKED}0\r\n\r\n"),
    ]);
    assert_eq!(download(&server).unwrap(), "abc");
}

#[test]
fn an_error_in_a_successful_response_does_not_complete_an_upload() {
    let completed =
        ok("<CompleteMultipartUploadResult><Key>SlowDown</Key><ETag>1</ETag></CompleteMultipartUploadResult>");
    let server = Server::start(&[initiated(), ok(""), refusal(200, "InternalError", ""), completed]);
    let transfer = transfer(&server.access());
    let mut upload = Upload::new(&transfer, Key::new("SlowDown").unwrap());
    upload.seal().unwrap();
    upload.complete().unwrap();
    upload.abort().unwrap();
    assert_eq!(server.requests().len(), 4);
}

#[test]
fn a_file_that_the_server_does_not_encrypt_is_never_completed() {
    let server = Server::start(&[initiated(), ok("")]);
    let key = Some("alias/exports".to_owned());
    let transfer = transfer(&Access {
        encryption: Some(Encryption::Kms { key }),
        ..server.access()
    });
    let mut upload = Upload::new(&transfer, Key::new("a").unwrap());
    upload.write(b"row").unwrap();
    assert!(upload.complete().unwrap_err().what.contains("did not confirm"));
    upload.abort().unwrap();
    assert!(server.requests()[0].contains("kms-key-id: alias/exports"));
    server.assert_last_request_has("DELETE /data/a?uploadId=7");
}
