//! The pool against a server on a real socket, whose bytes each test writes.
#![allow(clippy::unwrap_used)]

use std::assert_matches;

use http_body_util::BodyExt;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::join;
use tokio::net::{TcpListener, TcpStream};

use super::*;

const WHOLE: &str = "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok";
const BEGUN: &str = "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n2\r\nok\r\n";

async fn server() -> (TcpListener, Pool) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/base", listener.local_addr().unwrap());
    (listener, Pool::new(address.parse().unwrap(), Duration::from_secs(30)))
}

/// Reads the head of a request and writes `answer`. Returns the head.
async fn reply(stream: &mut TcpStream, answer: &str) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    stream.write_all(answer.as_bytes()).await.unwrap();
    head
}

async fn accept(listener: &TcpListener, answer: &str) -> TcpStream {
    let (mut stream, _) = listener.accept().await.unwrap();
    reply(&mut stream, answer).await;
    stream
}

async fn get(pool: &Pool) -> Result<Bytes, SendError> {
    Ok(pool.send(Request::default()).await?.collect().await.unwrap().to_bytes())
}

#[tokio::test]
async fn a_connection_serves_one_request_after_the_other() {
    let (listener, pool) = server().await;
    let (mut stream, _) = join!(accept(&listener, WHOLE), get(&pool));
    let long = format!("{BEGUN}{}0\r\n\r\n", "2\r\nok\r\n".repeat(20_000));
    for (answer, length) in [(&long[..], 40_002), ("HTTP/1.1 204 No Content\r\n\r\n", 0), (WHOLE, 2)] {
        assert_eq!(pool.idle.connections.lock().len(), 1);
        let (head, body) = join!(reply(&mut stream, answer), get(&pool));
        assert_eq!(head, format!("GET / HTTP/1.1\r\nhost: {}\r\n\r\n", listener.local_addr().unwrap()));
        assert_eq!(body.unwrap().len(), length);
    }
}

#[tokio::test]
async fn a_connection_that_the_server_has_ended_while_it_was_idle_gets_no_request() {
    for last_words in ["", "HTTP/1.1 408 Request Timeout\r\n\r\n"] {
        let (listener, pool) = server().await;
        let (mut stream, _) = join!(accept(&listener, WHOLE), get(&pool));
        stream.write_all(last_words.as_bytes()).await.unwrap();
        drop(stream);
        while !pool.idle.connections.lock()[0].0.is_woken() {
            tokio::task::yield_now().await;
        }
        join!(accept(&listener, WHOLE), async { assert_eq!(get(&pool).await.unwrap(), "ok") });
    }
}

#[tokio::test]
async fn a_request_that_may_have_arrived_is_not_sent_again() {
    let (listener, pool) = server().await;
    let (mut stream, _) = join!(accept(&listener, WHOLE), get(&pool));
    drop(listener);
    let (_, answer) = join!(async move { reply(&mut stream, "").await }, get(&pool));
    assert_matches!(answer, Err(SendError::Lost(_)));
}

#[tokio::test]
async fn an_answer_that_is_dropped_or_broken_ends_its_connection() {
    let (listener, pool) = server().await;
    let (mut stream, answer) = join!(accept(&listener, BEGUN), pool.send(Request::default()));
    drop(answer.unwrap());
    assert!(pool.idle.connections.lock().is_empty() && stream.read_u8().await.is_err());
    let (stream, answer) = join!(accept(&listener, BEGUN), pool.send(Request::default()));
    drop(stream);
    assert!(answer.unwrap().collect().await.is_err() && pool.idle.connections.lock().is_empty());
}

#[tokio::test]
async fn a_connection_that_was_idle_for_long_gets_no_request() {
    let (listener, pool) = server().await;
    let (mut first, _) = join!(accept(&listener, WHOLE), get(&pool));
    tokio::time::pause();
    tokio::time::advance(IDLE_MAX).await;
    tokio::time::resume();
    join!(accept(&listener, WHOLE), async { assert_eq!(get(&pool).await.unwrap(), "ok") });
    tokio::time::pause();
    tokio::time::sleep(SWEEP_INTERVAL * 2).await;
    tokio::time::resume();
    assert!(pool.idle.connections.lock().is_empty() && first.read_u8().await.is_err());
}

#[tokio::test]
async fn a_request_that_meets_the_end_of_an_idle_connection_is_sent_again() {
    for ends_first in [false, true] {
        let (listener, mut pool) = server().await;
        pool.connector.reset_delay = Duration::from_secs(30);
        let (mut stream, _) = join!(accept(&listener, WHOLE), get(&pool));
        let serve = async {
            stream.peek(&mut [0]).await.unwrap();
            if ends_first {
                // Over a network, the end arrives a round trip before the reset.
                stream.shutdown().await.unwrap();
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            drop(stream);
            accept(&listener, WHOLE).await
        };
        join!(serve, async { assert_eq!(get(&pool).await.unwrap(), "ok") });
    }
}

#[tokio::test]
async fn what_was_peeked_is_still_in_the_body() {
    let (listener, pool) = server().await;
    let (stream, answer) = join!(accept(&listener, BEGUN), pool.send(Request::default()));
    let mut body = answer.unwrap().into_body();
    assert_eq!(body.peek().await.unwrap(), "ok");
    drop(stream);
    assert_eq!(body.peek().await, None);
    assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "ok");
    assert!(body.frame().await.unwrap().is_err());
}

#[tokio::test]
async fn a_request_takes_a_returned_connection_while_its_own_is_not_ready() {
    let (listener, mut pool) = server().await;
    let (mut stream, first) = join!(accept(&listener, WHOLE), pool.send(Request::default()));
    // The server never answers a TLS handshake.
    pool.server = format!("https://{}", listener.local_addr().unwrap()).parse().unwrap();
    let serve = async {
        let silent = listener.accept().await.unwrap();
        first.unwrap().collect().await.unwrap();
        reply(&mut stream, WHOLE).await;
        silent
    };
    join!(serve, async { assert_eq!(get(&pool).await.unwrap(), "ok") });
}

#[test]
fn the_host_has_only_an_unusual_port() {
    let urls = ["https://a:443/v1", "http://a:80", "http://a:443", "https://u:p@a", "http://[::1]:8"];
    assert_eq!(urls.map(|url| make_host_header(&url.parse().unwrap())), ["a", "a", "a:443", "a", "[::1]:8"]);
}
