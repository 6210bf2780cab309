//! The service of scripts/clients.d/ways/tests/test_situations.py, with axum. Its arguments are its port and a node.
#![allow(clippy::unwrap_used)]

use std::collections::HashMap;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Query};
use axum::http::{self, StatusCode, request};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use futures_util::{StreamExt, stream};
use holdfast_client::{CallError, Client, Limiter, LimiterOptions, Meter, Request, ReserveLayer};

fn find_customer(head: &request::Parts) -> &str {
    head.headers["x-customer"].to_str().unwrap()
}

fn find_parameter(head: &request::Parts, name: &str) -> Option<String> {
    Query::<HashMap<String, String>>::try_from_uri(&head.uri).unwrap().0.remove(name)
}

fn name_mark(head: &request::Parts, kind: &str) -> PathBuf {
    PathBuf::from(std::env::var("MARKS").unwrap()).join(format!("{}.{kind}", find_customer(head)))
}

async fn pause(head: &request::Parts, moment: &str) {
    if find_parameter(head, "pause").as_deref() == Some(moment) {
        std::fs::write(name_mark(head, "paused"), "").unwrap();
        while !name_mark(head, "go").exists() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

fn make_request(head: &request::Parts) -> Option<Request> {
    let request = Request::new(find_customer(head), "http").wait(Duration::from_secs(5));
    Some(match find_parameter(head, "hold").as_deref().unwrap_or("30") {
        "none" => request,
        "wrong" => request.label("undeclared", "x"),
        units => request.units(units.parse::<f64>().unwrap().ceil() as u64),
    })
}

fn write_refusal(error: &CallError, head: &request::Parts) -> Option<http::Response<String>> {
    head.headers.get("x-own-refusal")?;
    let limit = &error.failure()?.facts.rejection.as_ref()?.limit;
    http::Response::builder().status(402).body(format!("pay for {limit}")).ok()
}

async fn look_up_key(request: http::Request<Body>, next: Next) -> Response {
    let (head, body) = request.into_parts();
    pause(&head, "lookup").await;
    next.run(http::Request::from_parts(head, body)).await
}

async fn work(Path(way): Path<String>, Extension(meter): Extension<Meter>, head: request::Parts) -> Response {
    // A hang-up drops the handler. A task goes on, and keeps the hold with its meter.
    let working = tokio::spawn(async move {
        pause(&head, "work").await;
        meter.used_units(5.0);
        let done = std::fs::File::options().append(true).create(true).open(name_mark(&head, "done"));
        done.unwrap().write_all(b"x").unwrap();
        head
    });
    let head = working.await.unwrap();
    let second = async move {
        pause(&head, "body").await;
        "second"
    };
    let parts = stream::iter(["first"]).chain(stream::once(second)).map(Ok::<_, !>);
    match way.as_str() {
        "error" => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
        "stream" => Body::from_stream(parts).into_response(),
        _ => "done".into_response(),
    }
}

#[tokio::main]
async fn main() {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let [port, node] = [1, 2].map(|at| std::env::args().nth(at).unwrap());
    let nodes = Client::builder([node]).token(std::env::var("HOLDFAST_API_KEY").unwrap());
    let options = LimiterOptions::new(format!("axum-{port}"), format!("axum-{port}.data"));
    let limiter = Limiter::open(nodes, options).await.unwrap();
    let paid = ReserveLayer::with_limiter(&limiter, make_request).refusal(write_refusal);
    let router = Router::new()
        .route("/work/{way}", get(work).layer(paid.streaming()))
        .layer(middleware::from_fn(look_up_key));
    axum::serve(tokio::net::TcpListener::bind(format!("127.0.0.1:{port}")).await.unwrap(), router)
        .await
        .unwrap();
}
