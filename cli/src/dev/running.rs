//! A running development cluster: starts it, waits until it serves, and applies its plan.

use std::time::Duration;

use holdfast_client::{Certificates, Client, ErrorReason};
use holdfast_tls::{Connector, Protocol, Server};
use serde_json::{Value, json};

use super::fleet::{ChildExit, Fleet};
use super::gateway::DevGateway;
use super::layout::{Layout, LayoutOptions, NodeLayout};
use super::month;
use super::ready::wait_until_ready;
use super::sample::Sample;
use super::stop::StopSignal;
use crate::bench::Process;
use crate::calls;
use crate::commands::limits::plan;
use crate::failure::{Failure, Outcome};

/// How long the nodes may take until they serve. Long enough for a busy machine with a slow disk.
const SERVE_TIMEOUT: Duration = Duration::from_mins(1);
/// Deadline of one check of one node.
const LOOK_DEADLINE: Duration = Duration::from_millis(500);
/// Deadline of a call on the cluster. Longer than an election.
const CALL_DEADLINE: Duration = Duration::from_secs(10);

/// The plan that a cluster begins with.
pub enum FirstPlan {
    /// Publish this document.
    Publish(String),
    /// Go on with the plan that is active. Without one, publish this document.
    KeepOrPublish(String),
    /// Begin a new cluster with this sample plan, and with so many days of made-up usage.
    WithPast(Sample, u16),
}

/// The running cluster.
pub struct DevCluster {
    layout: Layout,
    nodes: Fleet,
    /// The gateway and its upstream, after `start_gateway`.
    dev_gateway: Option<DevGateway>,
    /// The certificates for calls on the cluster and its gateway. `None`: without TLS.
    pub certificates: Option<Certificates>,
    /// A client of the cluster.
    pub client: Client,
    /// The generation that was already active and was kept. `None`: the first plan was published.
    pub kept_generation: Option<u64>,
}

impl DevCluster {
    /// Starts the nodes, waits until the cluster serves, and applies the plan.
    pub async fn start(
        wanted: &LayoutOptions,
        plan: FirstPlan,
        stop: &mut StopSignal,
    ) -> Outcome<DevCluster> {
        let mut layout = Layout::open(wanted)?;
        if let FirstPlan::WithPast(sample, days) = plan {
            month::create_cluster_data(&mut layout, sample, days)?;
        }
        let admin = layout.certificates.as_ref().map(|certificates| certificates.admin());
        let certificates = admin.map(|files| Certificates::read(&files)).transpose();
        let certificates = certificates.map_err(|error| Failure::failed(error.to_string()))?;
        let mut nodes = Fleet::start(&layout.prepare_node_commands()?)?;
        let builder = Client::builder(layout.nodes.iter().map(|node| node.client()));
        let client = calls::with_tls(builder, certificates.as_ref())
            .deadline(CALL_DEADLINE)
            .connect_lazy()
            .map_err(|error| calls::failure("the new cluster", error))?;
        let served = tokio::select! {
            served = wait_until_ready("the cluster", SERVE_TIMEOUT, || check_ready(&layout, &client)) => served,
            death = nodes.wait_for_exit() => Err(Failure::failed(format!("the cluster did not start: {}", death.describe()))),
            () = stop.wait() => Err(Failure::failed("stopped before the cluster was ready")),
        };
        let ready = match served.and_then(|()| layout.set_founded()) {
            Ok(()) => activate_plan(&client, plan).await,
            Err(failure) => Err(failure),
        };
        match ready {
            Ok(kept_generation) => {
                Ok(DevCluster { layout, nodes, dev_gateway: None, certificates, client, kept_generation })
            }
            Err(failure) => {
                // The log may lie in a temporary directory, so the failure already quotes the end of it.
                nodes.stop().await;
                Err(failure)
            }
        }
    }

    /// Starts the stand-in upstream and the gateway in front of it, and waits until they serve.
    pub async fn start_gateway(&mut self, stop: &mut StopSignal) -> Outcome {
        self.dev_gateway = Some(DevGateway::open(&self.layout, self.gateway_tls()?, stop).await?);
        Ok(())
    }

    /// The gateway's address.
    pub fn gateway(&self) -> String {
        self.layout.gateway()
    }

    /// The URL of the console.
    pub fn console(&self) -> String {
        let scheme = if self.certificates.is_some() { "https" } else { "http" };
        format!("{scheme}://{}/console/", self.gateway())
    }

    /// Whether the cluster began with made-up usage.
    pub fn has_demo_data(&self) -> bool {
        self.layout.has_demo_data
    }

    /// The address of the stand-in behind the gateway.
    pub fn upstream(&self) -> String {
        self.layout.upstream()
    }

    /// Connects to the gateway. `None`: without TLS.
    pub fn gateway_tls(&self) -> Outcome<Option<Connector>> {
        let connector = |certificates| Connector::new(certificates, Server::Gateway, Protocol::Http1);
        let connector = self.certificates.as_ref().map(connector).transpose();
        connector.map_err(|error| Failure::failed(error.to_string()))
    }

    /// The files for calls on the cluster. `None`: without TLS.
    pub fn files(&self) -> Option<holdfast_tls::Settings> {
        self.layout.certificates.as_ref().map(|certificates| certificates.admin())
    }

    /// The gateway and its upstream, after `start_gateway`.
    pub fn dev_gateway(&self) -> Option<&DevGateway> {
        self.dev_gateway.as_ref()
    }

    /// Waits for the next process that ends by itself. Never returns after all have ended.
    pub async fn wait_for_exit(&mut self) -> ChildExit {
        match &mut self.dev_gateway {
            None => self.nodes.wait_for_exit().await,
            Some(dev_gateway) => tokio::select! {
                death = self.nodes.wait_for_exit() => death,
                death = dev_gateway.wait_for_exit() => death,
            },
        }
    }

    /// Whether any node still runs.
    pub fn has_nodes(&mut self) -> bool {
        self.nodes.is_alive()
    }

    /// Client addresses, by node.
    pub fn client_addresses(&self) -> Vec<String> {
        self.layout.nodes.iter().map(|node| node.client()).collect()
    }

    /// The nodes with their process ids and addresses, as JSON.
    pub fn nodes_document(&self) -> Vec<Value> {
        self.layout
            .nodes
            .iter()
            .zip(self.nodes.pids())
            .map(|(node, pid)| {
                json!({
                    "id": node.id,
                    "pid": pid,
                    "client": node.client(),
                    "peer": node.peer(),
                    "http": node.http(),
                    "data": node.data,
                })
            })
            .collect()
    }

    /// All processes by name.
    pub fn processes(&self) -> Vec<Process> {
        let named =
            |(node, pid): (&NodeLayout, &u32)| Process { name: format!("node-{}", node.id), pid: *pid };
        let of_gateway = self.dev_gateway.iter().flat_map(DevGateway::processes);
        self.layout.nodes.iter().zip(self.nodes.pids()).map(named).chain(of_gateway).collect()
    }

    /// Rows for people: id, client, peer, http, process, data.
    pub fn node_rows(&self) -> Vec<[String; 6]> {
        self.layout
            .nodes
            .iter()
            .zip(self.nodes.pids())
            .map(|(node, pid)| {
                let data = node.data.display().to_string();
                [node.id.to_string(), node.client(), node.peer(), node.http(), pid.to_string(), data]
            })
            .collect()
    }

    /// Stops the gateway before the nodes, since it settles its running requests first.
    pub async fn stop(self) {
        if let Some(dev_gateway) = self.dev_gateway {
            dev_gateway.close().await;
        }
        self.client.close().await;
        self.nodes.stop().await;
    }
}

/// Publishes the first plan or keeps the active plan. Returns the generation if the plan was kept.
async fn activate_plan(client: &Client, plan: FirstPlan) -> Outcome<Option<u64>> {
    let document = match plan {
        FirstPlan::WithPast(..) => return Ok(None),
        FirstPlan::Publish(document) => document,
        FirstPlan::KeepOrPublish(document) => {
            let stored = client.plans().await.map_err(|error| calls::failure("plan list", error))?;
            if stored.generation > 0 {
                return Ok(Some(stored.generation));
            }
            document
        }
    };
    let next = holdfast_proto::v1::plan_ref::Plan::Document(document.clone());
    let replacement = holdfast_review::ReplacementWarnings::find(client, next).await;
    plan::publish(client, &document, None, false).await.map_err(|failure| match failure.reason {
        Some(ErrorReason::Destructive) => failure.advise(
            "Start without --plan and --sample, which keeps the active plan, and then use `holdfast plan apply FILE --force`.",
        ),
        _ => failure,
    })?;
    for warning in replacement.sentences() {
        eprintln!("warning: {warning}");
    }
    Ok(None)
}

/// Checks that every node answers and knows the leader, and that a linearizable read succeeds.
async fn check_ready(layout: &Layout, client: &Client) -> Result<(), String> {
    for node in &layout.nodes {
        let node_client = calls::pin_to_member(client, &node.client(), LOOK_DEADLINE);
        let membership = node_client.members().await.map_err(|error| format!("node {}: {error}", node.id))?;
        if membership.leader.is_none() {
            return Err(format!("node {} knows of no leader", node.id));
        }
    }
    let read = client.with_deadline(LOOK_DEADLINE).plans().await;
    read.map(drop).map_err(|error| format!("a read with quorum: {error}"))
}
