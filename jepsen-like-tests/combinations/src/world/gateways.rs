//! The two gateways, and an HTTP client for them.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use holdfast_gateway::GatewayConfig;
use holdfast_ports::HeldPort;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::sync::Mutex;

use super::clock::{PATIENCE, wait_until};
use super::ledger::{GATEWAYS, Ledger};
use super::providers::Providers;
use super::running::{RunningGateway, small_runtime};
use crate::case::setup::Setup;

pub struct Gateways {
    /// A gateway keeps its port when it starts again.
    ports: Vec<HeldPort>,
    instances: Vec<Mutex<Instance>>,
    key_file: PathBuf,
    http: Client<HttpConnector, Full<Bytes>>,
}

struct Instance {
    config: GatewayConfig,
    running: Option<RunningGateway>,
}

impl Instance {
    async fn start(&mut self) {
        let running = RunningGateway::start(small_runtime(), self.config.clone(), None).await;
        wait_until(PATIENCE, async || running.is_ready().await).await;
        self.running = Some(running);
    }
}

/// A whole response.
pub struct TextResponse {
    pub status: u16,
    pub text: String,
}

impl TextResponse {
    pub fn parse(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_default()
    }
}

impl Gateways {
    pub async fn start(
        setup: &Setup,
        ledger: &Ledger,
        providers: &Providers,
        directory: &Path,
    ) -> Result<Gateways, String> {
        // The gateways also sign the ids of responses with this key.
        let key_file = directory.join("provider.key");
        std::fs::write(&key_file, "the-key-of-all-mock-providers").map_err(|error| error.to_string())?;
        let mut ports = Vec::new();
        let mut instances = Vec::new();
        for (gateway, name) in ["a", "b"].into_iter().enumerate().take(GATEWAYS) {
            let port = HeldPort::any().map_err(|error| error.to_string())?;
            let config = GatewayConfig {
                listen: port.address(),
                name: name.to_owned(),
                endpoints: ledger.list_addresses(Some(gateway)),
                data_dir: directory.join(name),
                ..setup.write_config(&key_file, |upstream| providers.find_url(upstream))
            };
            let running = RunningGateway::start(small_runtime(), config.clone(), None).await;
            instances.push(Mutex::new(Instance { config, running: Some(running) }));
            ports.push(port);
        }
        // Each call has its own connection, so that a killed gateway fails only the calls of that moment.
        let http = Client::builder(TokioExecutor::new()).pool_max_idle_per_host(0).build_http();
        Ok(Gateways { ports, instances, key_file, http })
    }

    /// Returns when the response begins. `None` if the connection fails.
    pub async fn send(
        &self,
        gateway: usize,
        method: Method,
        path: &str,
        headers: &[(&str, String)],
        body: String,
    ) -> Option<Response<Incoming>> {
        let uri = format!("http://{}{path}", self.ports[gateway].address());
        let mut request =
            Request::builder().method(method).uri(uri).header("content-type", "application/json");
        for (name, value) in headers {
            request = request.header(*name, value);
        }
        self.http.request(request.body(Full::from(body)).expect("a valid request")).await.ok()
    }

    /// Makes a call with an API key, and reads the whole response. `Value::Null` sends no body.
    pub async fn call(
        &self,
        gateway: usize,
        secret: &str,
        method: Method,
        path: &str,
        body: &Value,
    ) -> Option<TextResponse> {
        let headers = [("authorization", format!("Bearer {secret}"))];
        let body = if body.is_null() { String::new() } else { body.to_string() };
        read_text(self.send(gateway, method, path, &headers, body).await?).await
    }

    pub async fn get(&self, gateway: usize, path: &str) -> Option<TextResponse> {
        read_text(self.send(gateway, Method::GET, path, &[], String::new()).await?).await
    }

    pub async fn reload(&self, setup: &Setup, providers: &Providers) {
        let changed = setup.write_config(&self.key_file, |upstream| providers.find_url(upstream));
        for instance in &self.instances {
            let Instance { config, running } = &mut *instance.lock().await;
            config.upstreams.clone_from(&changed.upstreams);
            config.fallbacks.clone_from(&changed.fallbacks);
            if let Some(running) = running {
                running.reload(config);
            }
        }
    }

    /// Ends a gateway as a crash would, and starts it again.
    pub async fn kill(&self, gateway: usize) {
        let mut instance = self.instances[gateway].lock().await;
        instance.running = None;
        let address = self.ports[gateway].address();
        wait_until(PATIENCE, async || tokio::net::TcpStream::connect(&address).await.is_err()).await;
        // Only the end of a process is sure to unlock its journal, so the gateway goes on with a copy.
        let copy = instance.config.data_dir.with_extension("restarted");
        copy_directory(&instance.config.data_dir, &copy).expect("the data directory can be copied");
        instance.config.data_dir = copy;
        instance.start().await;
    }

    /// Starts the gateways after [`Gateways::stop`].
    pub async fn start_again(&self) {
        for instance in &self.instances {
            instance.lock().await.start().await;
        }
    }

    pub async fn stop(&self) {
        for instance in &self.instances {
            if let Some(running) = instance.lock().await.running.take() {
                running.stop().await;
            }
        }
    }
}

fn copy_directory(from: &Path, to: &Path) -> std::io::Result<()> {
    std::fs::create_dir(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            copy_directory(&entry.path(), &to.join(entry.file_name()))?;
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name()))?;
        }
    }
    Ok(())
}

async fn read_text(response: Response<Incoming>) -> Option<TextResponse> {
    let status = response.status().as_u16();
    let bytes = response.into_body().collect().await.ok()?.to_bytes();
    Some(TextResponse { status, text: String::from_utf8_lossy(&bytes).into_owned() })
}

/// The value of a gateway's metric without labels, in a page for Prometheus.
pub fn find_metric(page: &str, name: &str) -> Option<u64> {
    let prefix = format!("holdfast_gateway_{name} ");
    page.lines().find_map(|line| line.strip_prefix(&prefix))?.parse().ok()
}
