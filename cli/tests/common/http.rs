//! HTTP requests to a gateway.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Instant;

use serde_json::Value;

use super::TIMEOUT;

/// An answer.
pub struct Reply {
    pub status: u16,
    /// Lines of name and value, names in lower case.
    head: Vec<(String, String)>,
    pub body: String,
}

impl Reply {
    /// A header; empty if it is not there.
    pub fn header(&self, name: &str) -> &str {
        self.head.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value)
    }

    pub fn document(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|e| panic!("{e}: {}", self.body))
    }
}

/// Sends a request, and repeats it if the gateway answers that the ledger was too slow: the machine may be busy.
pub fn send(address: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Reply {
    let give_up = Instant::now() + TIMEOUT;
    loop {
        let reply = send_once(address, method, path, headers, body);
        if reply.status != 503 || !reply.body.contains("limiter_unavailable") || Instant::now() > give_up {
            return reply;
        }
    }
}

/// Sends it on a new connection, by HTTP/1.0: the answer ends with the connection.
pub fn send_once(address: &str, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Reply {
    let mut stream = TcpStream::connect(address).unwrap();
    let headers: String = headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    let length = body.len();
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nhost: {address}\r\n{headers}content-length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_else(|| panic!("no answer: {answer:?}"));
    let mut lines = head.lines();
    let status = lines.next().unwrap().split(' ').nth(1).unwrap().parse().unwrap();
    let head = lines.filter_map(|line| line.split_once(": "));
    let head = head.map(|(name, value)| (name.to_ascii_lowercase(), value.to_owned())).collect();
    Reply { status, head, body: body.to_owned() }
}

/// Runs a curl command line. Supports an address, `-i`, `-H` and `-d`.
pub fn curl(line: &str) -> Reply {
    let mut words = words(line).into_iter();
    assert_eq!(words.next().as_deref(), Some("curl"), "{line}");
    let (mut url, mut headers, mut body) = (String::new(), Vec::new(), String::new());
    while let Some(word) = words.next() {
        match word.as_str() {
            "-i" => {}
            "-H" => headers.push(words.next().unwrap()),
            "-d" => body = words.next().unwrap(),
            _ => url = word,
        }
    }
    let (address, path) = url.split_once('/').unwrap();
    // curl's default content type.
    let form = [("content-type", "application/x-www-form-urlencoded")];
    let headers = headers.iter().map(|header| header.split_once(": ").unwrap()).chain(form);
    let method = if body.is_empty() { "GET" } else { "POST" };
    send(address, method, &format!("/{path}"), &headers.collect::<Vec<_>>(), &body)
}

/// Splits a line into words like a shell; supports single quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = vec![String::new()];
    let mut is_quoted = false;
    for character in line.chars() {
        match character {
            '\'' => is_quoted = !is_quoted,
            ' ' if !is_quoted => words.push(String::new()),
            other => words.last_mut().unwrap().push(other),
        }
    }
    words.retain(|word| !word.is_empty());
    words
}
