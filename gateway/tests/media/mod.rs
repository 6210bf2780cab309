//! Tests of images, audio, rerank, moderation and batches, with a real node and a stand-in provider.

mod adoption;
mod batches;
mod cancelled;
mod colleagues;
mod earlier_plans;
mod lists;
mod requests;
pub mod two_gateways;
mod unseen;
mod uploads;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;

use crate::client::{Answer, read};
use crate::world::{RunningGateway, World, plan};

const LIMITS: &str = r#"
  money: { scope: tenant, unit: micros, period: { limit: 10 EUR, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 10_000_000, every: lifetime } }
  requests: { scope: tenant, unit: requests, period: { limit: 1_000, every: lifetime } }
  rare: { scope: tenant, unit: requests, period: { limit: 2, every: lifetime }, match: { model: "rare*" } }
allowed_models:
  few: { match: { tenant: narrow }, models: [small, smart] }
prices:
  models:
    painter: { input: 5 EUR, output: 10 EUR, per_million: { image_input: 10 EUR, image_output: 40 EUR } }
    dall-e-3: { each: { images: 0.04 EUR }, when: { "quality=hd,size=1024x1792": { each: { images: 0.12 EUR } } } }
    dall-e-2: { per_million: { pixels: 0.02 EUR } }
    dall-e-hd: { when: { quality=hd: { each: { images: 0.08 EUR } } } }
    only-prompt: { input: 5 EUR, output: 0 EUR }
    tts: { per_million: { characters: 15 EUR } }
    speaker: { input: 1 EUR, output: 10 EUR, audio_output: 12 EUR }
    whisper: { each: { seconds: 0.0001 EUR } }
    rare-whisper: { each: { seconds: 0.0001 EUR } }
    listener: { input: 2 EUR, output: 10 EUR, audio_input: 6 EUR }
    searcher: { each: { search_units: 0.002 EUR } }
    ranker: { input: 2 EUR, output: 0 EUR }
    omni-moderation-latest: { input: 0 EUR, output: 0 EUR }
    large: { input: 10 EUR, output: 40 EUR, discount: { batch: 50% } }
    small: { input: 1 EUR, output: 4 EUR, discount: { batch: 50% } }
    long: { input: 10 EUR, output: 40 EUR, above: { 1500: { input: 20 EUR, output: 80 EUR } }, discount: { batch: 50% } }
    rare: { input: 1 EUR, output: 4 EUR }
"#;

async fn world() -> World {
    World::new(&plan("", LIMITS)).await
}

/// Sends fields and one file as `multipart/form-data`.
pub async fn upload(
    gateway: &RunningGateway,
    tenant: &str,
    path: &str,
    fields: &[(&str, &str)],
    file: (&str, &[u8]),
) -> Answer {
    let head = |name: &str| format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"");
    let fields: String =
        fields.iter().map(|(name, text)| format!("{}\r\n\r\n{text}\r\n", head(name))).collect();
    let before = format!("{fields}{}; filename=\"a.bin\"\r\n\r\n", head(file.0));
    let body = Bytes::from([before.as_bytes(), file.1, b"\r\n--b--\r\n"].concat());
    let request = Request::post(format!("http://{}{path}", gateway.address))
        .header("x-tenant", tenant)
        .header("content-type", "multipart/form-data; boundary=b");
    let client = Client::builder(TokioExecutor::new()).build_http();
    read(client.request(request.body(Full::new(body)).unwrap()).await.unwrap()).await
}

/// The money that a tenant has paid, after this answer.
async fn paid(world: &World, tenant: &str, answer: &Answer) -> u64 {
    assert_eq!(answer.status, 200, "{tenant}: {}", answer.text);
    world.used(tenant, "money").await
}

#[track_caller]
fn assert_refused(answer: &Answer, status: u16, words: &str) {
    assert!(answer.status == status && answer.text.contains(words), "{}: {}", answer.status, answer.text);
}
