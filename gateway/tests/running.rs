//! A gateway in this process. The combinations use this file too.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use holdfast_gateway::{Gateway, GatewayConfig, OperationReceipts, Reloader, ServeError};
use http_body_util::Full;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use parking_lot::Mutex;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// A running gateway.
pub struct RunningGateway {
    pub address: SocketAddr,
    pub http: hyper_util::client::legacy::Client<HttpConnector, Full<Bytes>>,
    /// Set when the gateway begins to serve.
    reloader: Arc<Mutex<Option<Reloader>>>,
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<Result<(), ServeError>>,
    /// A runtime of its own, so that it can end as a process does.
    runtime: Option<Runtime>,
}

pub fn small_runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

impl RunningGateway {
    /// Starts a gateway, and does not wait until it is ready.
    pub async fn start(
        runtime: Runtime,
        config: GatewayConfig,
        receipts: Option<Arc<dyn OperationReceipts>>,
    ) -> Self {
        let gateway = runtime.spawn(Gateway::bind(config)).await.unwrap().unwrap();
        let gateway = receipts.into_iter().fold(gateway, Gateway::with_receipts);
        let reloader = Arc::new(Mutex::new(None));
        let shared_reloader = Arc::clone(&reloader);
        let gateway = gateway.with_reloads(move |reloader| *shared_reloader.lock() = Some(reloader));
        let address = gateway.address().unwrap();
        let (stop, stopped) = oneshot::channel();
        // A gateway that is dropped must not begin to stop in order.
        let shutdown = async {
            if stopped.await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        let task = runtime.spawn(gateway.run(shutdown));
        let http = hyper_util::client::legacy::Client::builder(TokioExecutor::new()).build_http();
        RunningGateway { address, http, reloader, stop: Some(stop), task, runtime: Some(runtime) }
    }

    pub fn has_ended(&self) -> bool {
        self.task.is_finished()
    }

    /// False if it is not ready, or has ended.
    pub async fn is_ready(&self) -> bool {
        let answer = self.http.get(format!("http://{}/readyz", self.address).parse().unwrap()).await;
        answer.is_ok_and(|answer| answer.status().is_success())
    }

    /// Gives a gateway that is ready the upstreams of this configuration.
    pub fn reload(&self, config: &GatewayConfig) {
        self.reloader.lock().as_mut().unwrap().reload(config).unwrap();
    }

    /// Stops the gateway and waits until it has ended.
    pub async fn stop(mut self) {
        // Sending fails if the gateway has ended by itself. Its task has the reason.
        let _ = self.stop.take().unwrap().send(());
        (&mut self.task).await.unwrap().unwrap();
    }
}

/// Ends the gateway as a crash would: nothing is settled, and no caller gets an answer.
impl Drop for RunningGateway {
    fn drop(&mut self) {
        // The reloader keeps the gateway's journal open.
        self.reloader.lock().take();
        self.runtime.take().unwrap().shutdown_background();
    }
}
