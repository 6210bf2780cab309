//! A backup is whole only if every announced byte has come.

use std::assert_matches;

use holdfast_client::v1::backups_server::{Backups, BackupsServer};
use holdfast_client::v1::save_backup_response::Part;
use holdfast_client::{CallError, ErrorReason, Failure, v1};
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::codegen::BoxStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status};

use crate::support::client;

type Answer = Result<v1::SaveBackupResponse, Status>;

/// A member that answers every caller the same.
struct Member(Vec<Answer>);

#[tonic::async_trait]
impl Backups for Member {
    async fn save(
        &self,
        _: Request<v1::SaveBackupRequest>,
    ) -> Result<Response<BoxStream<v1::SaveBackupResponse>>, Status> {
        let (out, answers) = mpsc::channel(self.0.len().max(1));
        for answer in &self.0 {
            out.send(answer.clone()).await.unwrap();
        }
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }
}

fn progress(records_written: u64, bytes: u64) -> Answer {
    let progress = v1::BackupProgress { revision: 7, records: 2, records_written, bytes };
    Ok(v1::SaveBackupResponse { part: Some(Part::Progress(progress)) })
}

fn block(bytes: &'static str) -> Answer {
    Ok(v1::SaveBackupResponse { part: Some(Part::Block(bytes.into())) })
}

/// What a caller gets from a member with these answers, with the error that ends it.
async fn received(answers: Vec<Answer>) -> (Vec<u8>, Option<CallError>) {
    let mut backup = client(&[&member(answers).await]).backup().await.unwrap();
    let mut bytes = Vec::new();
    loop {
        match backup.next().await {
            Ok(Some(more)) => bytes.extend_from_slice(&more),
            Ok(None) => return (bytes, None),
            Err(error) => return (bytes, Some(error)),
        }
        assert_eq!(backup.received_bytes(), bytes.len() as u64);
        assert_eq!(backup.progress().revision, 7);
    }
}

/// Starts a member with these answers, and returns its address.
async fn member(answers: Vec<Answer>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let serving = Server::builder()
        .add_service(BackupsServer::new(Member(answers)))
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(serving);
    address
}

#[tokio::test]
async fn a_member_that_leaves_out_the_usage_record_is_noticed() {
    let address = member(vec![block("HBAK\x01\x00 and the rest")]).await;
    let mut backup = client(&[&address]).backup_with_usage().await.unwrap();
    let error = backup.next().await.unwrap_err();
    assert_matches!(&error, CallError::Invalid(failure) if failure.message.contains("earlier release"),
        "{error}");
}

#[tokio::test]
async fn a_transfer_that_breaks_off_is_an_error() {
    let whole = vec![progress(1, 0), progress(2, 6), block("abc"), block("def")];
    assert_eq!(received(whole.clone()).await, (b"abcdef".to_vec(), None));

    let (bytes, error) = received(whole[..3].to_vec()).await;
    let said = error.unwrap().to_string();
    assert!(bytes == b"abc" && said.contains("after 3 of 6 bytes"), "{said}");
    let (_, error) = received(whole[..1].to_vec()).await;
    assert!(error.unwrap().to_string().contains("before its first byte"));

    let full = Failure::new(ErrorReason::Overloaded, "the disk is full");
    let (bytes, error) = received(vec![progress(1, 0), Err(full.to_status())]).await;
    assert!(bytes.is_empty());
    assert_eq!(error, Some(CallError::Unavailable(full)));
}
