//! The calls about emergency shards: those of gateways, which register and get and close shards, and those of
//! operators.

use holdfast_proto::v1::{self, methods};
use holdfast_proto::{Failure, FieldError};

use crate::client::Client;
use crate::core::Kind;
use crate::error::CallError;

impl Client {
    /// Registers a newly started process of a gateway. Earlier processes of this gateway get no more shards.
    ///
    /// `secret` is a random text that this process has made, 32 to 128 characters. `before` is the last boot epoch that the
    /// gateway knows, 0 for none.
    ///
    /// # Errors
    /// *Rejected* with WRONG_IDENTITY if another process is registered; the fact `boot_epoch` has its boot epoch.
    pub async fn register_gateway(
        &self,
        gateway: &str,
        secret: &str,
        before: u64,
    ) -> Result<v1::GatewayEntry, CallError> {
        let request =
            v1::RegisterGatewayRequest { gateway: gateway.to_owned(), secret: secret.to_owned(), before };
        let answer = self.unary(Kind::Repeatable, request, methods::EMERGENCY_REGISTER_GATEWAY).await?;
        answer.gateway.ok_or_else(|| FieldError::missing("gateway").into())
    }

    /// Asks for new shards, or for a longer life and larger amounts of existing ones. Returns one answer for each request.
    /// Repeating the call with the same ids allocates nothing twice.
    pub async fn issue_shards(
        &self,
        gateway: &str,
        secret: &str,
        asks: Vec<v1::ShardAsk>,
    ) -> Result<Vec<Result<v1::ShardCertificate, Failure>>, CallError> {
        let request = v1::IssueShardsRequest { gateway: gateway.to_owned(), secret: secret.to_owned(), asks };
        let answer = self.unary(Kind::Repeatable, request, methods::EMERGENCY_ISSUE_SHARDS).await?;
        answer.answers.into_iter().map(read_answer).collect::<Result<_, _>>().map_err(CallError::from)
    }

    /// Closes a shard with what was used of it. Repeating the call gives the same answer; other numbers are refused.
    pub async fn close_shard(&self, request: v1::CloseShardRequest) -> Result<v1::ShardEntry, CallError> {
        let answer = self.unary(Kind::Repeatable, request, methods::EMERGENCY_CLOSE_SHARD).await?;
        answer.shard.ok_or_else(|| FieldError::missing("shard").into())
    }

    /// Gives a fixed budget to a limiter that cannot ask Holdfast yet. The budget counts as used at once; only its slots come
    /// back.
    pub async fn issue_budget(&self, request: v1::IssueBudgetRequest) -> Result<v1::ShardEntry, CallError> {
        let answer = self.unary(Kind::Repeatable, request, methods::EMERGENCY_ISSUE_BUDGET).await?;
        answer.shard.ok_or_else(|| FieldError::missing("shard").into())
    }

    /// A page of the ledger's shards. A client made with [`Client::with_stale_reads`] is answered without the quorum.
    pub async fn shards(
        &self,
        mut request: v1::ListShardsRequest,
    ) -> Result<v1::ListShardsResponse, CallError> {
        request.stale |= self.options.stale;
        self.unary(Kind::Read, request, methods::EMERGENCY_LIST_SHARDS).await
    }

    /// Removes a key that signs shards. All certificates that it signed become invalid at once. Returns whether the key
    /// existed.
    pub async fn remove_shard_key(&self, id: &str, actor: &str) -> Result<bool, CallError> {
        let request = v1::RemoveShardKeyRequest { id: id.to_owned(), actor: actor.to_owned() };
        let answer = self.unary(Kind::Repeatable, request, methods::EMERGENCY_REMOVE_SHARD_KEY);
        Ok(answer.await?.changed)
    }
}

fn read_answer(answer: v1::ShardAnswer) -> Result<Result<v1::ShardCertificate, Failure>, FieldError> {
    match answer.answer.ok_or_else(|| FieldError::missing("answer"))? {
        v1::shard_answer::Answer::Certificate(certificate) => Ok(Ok(certificate)),
        v1::shard_answer::Answer::Refused(failure) => Ok(Err(Failure::try_from(failure)?)),
    }
}
