//! A program as a user of the client crate wrote it against release 0.5.0. It must build and work, unchanged,
//! with every later one. It uses what that release added. The first argument is a member's address.

use std::convert::Infallible;

use holdfast_client::{Amounts, Client, Request, ReserveLayer, Reserving, Unit, Used};
use hyper::http;
use tower::{Layer, ServiceExt};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let address = std::env::args().nth(1).expect("a member's address");
    let client = Client::connect([address]).await?;
    let layer = ReserveLayer::new(&client, |head| {
        let tokens = head.uri.path()[1..].parse().ok()?;
        Some(Request::new("theta", "chat.generate").tokens(tokens))
    });
    let service: Reserving<_> = layer.layer(tower::service_fn(|_: http::Request<()>| async {
        let mut response = http::Response::new("done".to_owned());
        response.extensions_mut().insert(Used(Amounts::NONE.with(Unit::Tokens, 31)));
        Ok::<_, Infallible>(response)
    }));
    let ask = |path| http::Request::get(path).body(());

    let served: http::Response<String> = service.clone().oneshot(ask("/40")?).await?;
    assert_eq!((served.status().as_u16(), served.body().as_str()), (200, "done"));
    let refused: http::Response<String> = service.oneshot(ask("/900000000000")?).await?;
    assert!(refused.status().is_client_error(), "{refused:?}");
    client.close().await;
    println!("works");
    Ok(())
}
