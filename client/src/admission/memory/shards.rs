//! Answers the calls about emergency shards in the in-memory ledger for tests. The shards' certificates never leave the
//! process, so they have no real signature.

use holdfast_proto::certificate::Certificate;
use holdfast_proto::convert::commands::decode_other_names;
use holdfast_proto::convert::shards::{decode_amounts, decode_runs, decode_subject};
use holdfast_proto::ledger::credential::SecretHash;
use holdfast_proto::ledger::shard::{
    CloseShard, IssueShard, RegisterGateway, ShardCloser, ShardHolder, ShardKeyId,
};
use holdfast_proto::ledger::{Answer, Command, ShardId};

use super::book::ClockedBook;
use super::calls::unexpected_answer_error;
use crate::reserve::request::parse_name;
use crate::{Failure, v1};

pub(super) const KEY: ShardKeyId = ShardKeyId([1; 8]);

impl ClockedBook {
    pub(super) fn register_gateway(
        &mut self,
        request: &v1::RegisterGatewayRequest,
    ) -> Result<v1::RegisterGatewayResponse, Failure> {
        let register = RegisterGateway {
            name: parse_name("gateway", &request.gateway)?,
            boot: SecretHash::of(&request.secret),
            before: request.before,
        };
        match self.try_apply(&Command::RegisterGateway(register))? {
            Answer::Gateway(row) => Ok(v1::RegisterGatewayResponse { gateway: Some((&row).into()) }),
            other => Err(unexpected_answer_error(&other)),
        }
    }

    pub(super) fn issue_shards(
        &mut self,
        request: &v1::IssueShardsRequest,
    ) -> Result<v1::IssueShardsResponse, Failure> {
        let holder = ShardHolder::Gateway {
            name: parse_name("gateway", &request.gateway)?,
            boot: SecretHash::of(&request.secret),
        };
        let answers =
            request.asks.iter().map(|shard_request| match self.issue_shard(shard_request, holder.clone()) {
                Ok(certificate) => v1::shard_answer::Answer::Certificate(certificate.encode(&[0; 64])),
                Err(failure) => v1::shard_answer::Answer::Refused(failure.into()),
            });
        Ok(v1::IssueShardsResponse {
            answers: answers.map(|answer| v1::ShardAnswer { answer: Some(answer) }).collect(),
        })
    }

    fn issue_shard(
        &mut self,
        shard_request: &v1::ShardAsk,
        holder: ShardHolder,
    ) -> Result<Certificate, Failure> {
        let issue = IssueShard {
            id: parse_name("id", &shard_request.id)?,
            holder,
            subject: decode_subject(shard_request.subject.as_ref())?,
            other_names: decode_other_names("other_names", &shard_request.other_names)?,
            amounts: decode_amounts("amounts", shard_request.amounts.as_ref())?,
            minimum: decode_amounts("minimum", shard_request.minimum.as_ref())?,
            ttl_ms: None,
            key: Some(KEY),
        };
        let answer = self.try_apply(&Command::IssueShard(Box::new(issue)))?;
        let Answer::Shard(shard) = &answer else { return Err(unexpected_answer_error(&answer)) };
        Certificate::of(shard, "in-memory").ok_or_else(|| unexpected_answer_error(&answer))
    }

    pub(super) fn close_shard(
        &mut self,
        request: &v1::CloseShardRequest,
    ) -> Result<v1::CloseShardResponse, Failure> {
        let close = CloseShard {
            id: parse_name("id", &request.id)?,
            by: ShardCloser::Gateway {
                boot: SecretHash::of(&request.secret),
                journal: request.journal.map(Into::into),
            },
            spent: decode_amounts("spent", request.spent.as_ref())?,
            unknown: decode_amounts("unknown", request.unknown.as_ref())?,
            runs: decode_runs(&request.runs)?,
        };
        match self.try_apply(&Command::CloseShard(Box::new(close)))? {
            Answer::Shard(shard) => Ok(v1::CloseShardResponse { shard: Some((&*shard).into()) }),
            other => Err(unexpected_answer_error(&other)),
        }
    }

    pub(super) fn list_shards(&self, request: &v1::ListShardsRequest) -> v1::ListShardsResponse {
        let shards = self.book.shards_from(ShardId(0)).filter(|shard| {
            (request.all || shard.state.is_open())
                && request.after.as_ref().is_none_or(|after| shard.id.to_string() > *after)
                && request.tenant.as_ref().is_none_or(|tenant| shard.subject.tenant.as_str() == tenant)
                && request.gateway.as_ref().is_none_or(|gateway| shard.holder.name().as_str() == gateway)
        });
        v1::ListShardsResponse { shards: shards.map(Into::into).collect(), more: false }
    }
}
