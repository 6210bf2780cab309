//! The traffic of a fake member: the hours 1 to 3 since 1970, one in each message.

use holdfast_client::v1;
use holdfast_client::v1::usage_server::Usage;
use tonic::{Request, Response, Status};

use super::Member;

const HOUR_MS: u64 = 3_600_000;

#[tonic::async_trait]
impl Usage for Member {
    async fn list_top(
        &self,
        _: Request<v1::ListTopRequest>,
    ) -> Result<Response<v1::ListTopResponse>, Status> {
        // As the gRPC library answers if a member of an earlier release lacks a service.
        Err(Status::unimplemented(""))
    }
    async fn list_traffic(
        &self,
        request: Request<v1::ListTrafficRequest>,
    ) -> Result<Response<v1::ListTrafficResponse>, Status> {
        let oldest = (request.into_inner().from_ms / HOUR_MS).max(1);
        let hour = v1::TrafficHour { start_ms: oldest * HOUR_MS, ..Default::default() };
        let hours = if oldest > 3 { Vec::new() } else { vec![hour] };
        Ok(Response::new(v1::ListTrafficResponse { revision: 1, at_ms: 9 * HOUR_MS, hours }))
    }
}
