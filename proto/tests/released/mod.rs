//! What programs that were written for releases 0.2.0 to 0.8.0 need of the generated code.

mod derives;

use std::collections::HashSet;
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use holdfast_proto::v1;
use holdfast_proto::v1::ledger_server::Ledger;
use holdfast_proto::v1::quotas_server::Quotas;
use tonic::codegen::tokio_stream::{Empty, empty};
use tonic::{Code, Request, Response, Status};

/// A server with the associated types of the releases, and without any method. It builds only if every method has a default, and
/// no trait has another associated type.
struct Silent;

impl v1::quotas_server::Quotas for Silent {
    type WatchEventsStream = Empty<Result<v1::WatchEventsResponse, Status>>;
}
impl v1::ledger_server::Ledger for Silent {
    type BatchStream = Empty<Result<v1::BatchResponse, Status>>;
}
impl v1::fast_ledger_server::FastLedger for Silent {
    type CommandsStream = Empty<Result<v1::FastResponse, Status>>;
}
impl v1::usage_server::Usage for Silent {}
impl v1::plans_server::Plans for Silent {}
impl v1::limits_server::Limits for Silent {}
impl v1::operations_server::Operations for Silent {}
impl v1::members_server::Members for Silent {}
impl v1::clocks_server::Clocks for Silent {}
impl v1::upgrades_server::Upgrades for Silent {}
impl v1::emergency_server::Emergency for Silent {}
impl v1::backups_server::Backups for Silent {
    type SaveStream = Empty<Result<v1::SaveBackupResponse, Status>>;
}
impl v1::history_server::History for Silent {}
impl v1::usage_record_server::UsageRecord for Silent {
    type WatchStream = Empty<Result<v1::UsagePage, Status>>;
    type ReportStream = Empty<Result<v1::UsageReport, Status>>;
    type VerifyStream = Empty<Result<v1::UsageCheck, Status>>;
}
impl v1::search_server::Search for Silent {}
impl v1::tunnel_server::Tunnel for Silent {}
impl v1::raft_server::Raft for Silent {
    type StreamAppendStream = Empty<Result<v1::AppendEntriesResponse, Status>>;
}

/// A server that answers a stream with its own type, as the releases demand.
struct Watched;

#[tonic::async_trait]
impl Quotas for Watched {
    type WatchEventsStream = Empty<Result<v1::WatchEventsResponse, Status>>;

    async fn watch_events(
        &self,
        _: Request<v1::WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        Ok(Response::new(empty()))
    }
}

/// The code of an answer that is ready at once.
fn code<T>(answer: impl Future<Output = Result<T, Status>>) -> Code {
    match pin!(answer).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(answer) => answer.map_or_else(|status| status.code(), |_| Code::Ok),
        Poll::Pending => panic!("the answer is not ready"),
    }
}

#[test]
fn a_method_that_a_server_lacks_answers_unimplemented() {
    assert_eq!(code(Ledger::report(&Silent, Request::new(Default::default()))), Code::Unimplemented);
    assert_eq!(code(Silent.watch_events(Request::new(Default::default()))), Code::Unimplemented);
    assert_eq!(code(Watched.watch_events(Request::new(Default::default()))), Code::Ok);
}

#[test]
fn events_can_be_kept_in_a_set() {
    let event = |sequence| v1::Event { sequence, ..Default::default() };
    assert_eq!(HashSet::from([event(1), event(2), event(1)]).len(), 2);
}
