//! The `Emergency` service: issues, lists and closes emergency shards. The leader signs each shard with a key of the
//! ring.

use std::sync::Arc;

use holdfast_ledger::Command;
use holdfast_ledger::answer::Answer;
use holdfast_ledger::credential::SecretHash;
use holdfast_ledger::ids::{ActorName, GatewayName, ShardId, TenantId};
use holdfast_ledger::shard::{
    CloseShard, IssueShard, RegisterGateway, SetShardKey, Shard, ShardCloser, ShardHolder,
};
use holdfast_proto::certificate::Certificate;
use holdfast_proto::convert::commands::decode_other_names;
use holdfast_proto::convert::operators::checked_reason;
use holdfast_proto::convert::shards::{decode_amounts, decode_key_id, decode_runs, decode_subject};
use holdfast_proto::{ErrorReason, Failure, FieldError, v1};
use tonic::{Request, Response, Status};

use crate::api::{Context, deadline, failures, fields, pages};
use crate::limits::{PAGE_BYTES_MAX, SHARD_ASKS_MAX, SHARD_SECRET_BYTES};
use crate::signer::Key;

pub(crate) struct EmergencyService {
    pub(crate) cx: Arc<Context>,
}

#[tonic::async_trait]
impl v1::emergency_server::Emergency for EmergencyService {
    async fn register_gateway(
        &self,
        request: Request<v1::RegisterGatewayRequest>,
    ) -> Result<Response<v1::RegisterGatewayResponse>, Status> {
        self.cx.answer(self.propose_gateway(request).await)
    }

    async fn issue_shards(
        &self,
        request: Request<v1::IssueShardsRequest>,
    ) -> Result<Response<v1::IssueShardsResponse>, Status> {
        self.cx.answer(self.propose_shards(request).await)
    }

    async fn close_shard(
        &self,
        request: Request<v1::CloseShardRequest>,
    ) -> Result<Response<v1::CloseShardResponse>, Status> {
        self.cx.answer(self.propose_close(request).await)
    }

    async fn issue_budget(
        &self,
        request: Request<v1::IssueBudgetRequest>,
    ) -> Result<Response<v1::IssueBudgetResponse>, Status> {
        self.cx.answer(self.propose_budget(request).await)
    }

    async fn list_shards(
        &self,
        request: Request<v1::ListShardsRequest>,
    ) -> Result<Response<v1::ListShardsResponse>, Status> {
        self.cx.answer(self.read_shards(request).await)
    }

    async fn list_shard_keys(
        &self,
        request: Request<v1::ListShardKeysRequest>,
    ) -> Result<Response<v1::ListShardKeysResponse>, Status> {
        self.cx.answer(self.read_keys(request).await)
    }

    async fn remove_shard_key(
        &self,
        request: Request<v1::RemoveShardKeyRequest>,
    ) -> Result<Response<v1::RemoveShardKeyResponse>, Status> {
        self.cx.answer(self.propose_key_removal(request).await)
    }
}

impl EmergencyService {
    async fn propose_gateway(
        &self,
        request: Request<v1::RegisterGatewayRequest>,
    ) -> Result<v1::RegisterGatewayResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::RegisterGatewayRequest { gateway, secret, before } = request.into_inner();
        let name = fields::parse_name::<GatewayName>("gateway", &gateway)?;
        let register = RegisterGateway { name, boot: hash_gateway_secret(&secret)?, before };
        match self.cx.propose_one(Command::RegisterGateway(register), at).await? {
            (Answer::Gateway(row), _) => Ok(v1::RegisterGatewayResponse { gateway: Some((&row).into()) }),
            (answer, revision) => Err(answer_to_failure(&answer, revision)),
        }
    }

    async fn propose_shards(
        &self,
        request: Request<v1::IssueShardsRequest>,
    ) -> Result<v1::IssueShardsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::IssueShardsRequest { gateway, secret, asks } = request.into_inner();
        let holder = ShardHolder::Gateway {
            name: fields::parse_name::<GatewayName>("gateway", &gateway)?,
            boot: hash_gateway_secret(&secret)?,
        };
        if asks.is_empty() || asks.len() > SHARD_ASKS_MAX {
            let problem = format!("are {}; one call must have 1 to {SHARD_ASKS_MAX}", asks.len());
            return Err(FieldError::new("asks", problem).into());
        }
        let key = self.key().await?;
        // The key must be in the ring before the first shard that it signs.
        let is_key_announced = self.cx.replica().read(|book| book.shard_keys().any(|row| row.id == key.id()));
        let mut commands = Vec::with_capacity(asks.len() + 1);
        if !is_key_announced {
            commands.push(Command::SetShardKey(key.announcement(self.actor()?)));
        }
        let first_shard_index = commands.len();
        for (index, requested) in asks.iter().enumerate() {
            let add_field_path = |error: FieldError| error.inside(&format!("asks[{index}]"));
            commands.push(make_issue_command(requested, &holder, &key).map_err(add_field_path)?);
        }
        let (answers, revision) = self.cx.propose_all(&commands, at).await?;
        let cluster_id = self.cx.cluster_id.clone();
        let sign_answers = move || {
            let answers = answers.iter().zip(revision..).skip(first_shard_index);
            answers.map(|(answer, revision)| signed_answer(answer, revision, &cluster_id, &key)).collect()
        };
        // Each signature takes about 70 µs, too long for a thread that serves other calls.
        let answers = tokio::task::spawn_blocking(sign_answers).await;
        let answers = answers.map_err(|error| failures::node_failed(error.to_string()))?;
        Ok(v1::IssueShardsResponse { answers })
    }

    async fn propose_close(
        &self,
        request: Request<v1::CloseShardRequest>,
    ) -> Result<v1::CloseShardResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let by = if wire.secret.is_empty() {
            ShardCloser::Operator {
                actor: fields::parse_name::<ActorName>("actor", &wire.actor)?,
                reason: checked_reason(&wire.reason)?,
            }
        } else {
            ShardCloser::Gateway {
                boot: hash_gateway_secret(&wire.secret)?,
                journal: wire.journal.map(Into::into),
            }
        };
        let close = CloseShard {
            id: fields::parse_name::<ShardId>("id", &wire.id)?,
            by,
            spent: decode_amounts("spent", wire.spent.as_ref())?,
            unknown: decode_amounts("unknown", wire.unknown.as_ref())?,
            runs: decode_runs(&wire.runs)?,
        };
        let answer = self.cx.propose_one(Command::CloseShard(Box::new(close)), at).await?;
        Ok(v1::CloseShardResponse { shard: Some(shard_from_answer(&answer)?.as_ref().into()) })
    }

    async fn propose_budget(
        &self,
        request: Request<v1::IssueBudgetRequest>,
    ) -> Result<v1::IssueBudgetResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let issue = IssueShard {
            id: fields::parse_name::<ShardId>("id", &wire.id)?,
            holder: ShardHolder::Limiter {
                name: fields::parse_name::<GatewayName>("limiter", &wire.limiter)?,
                actor: fields::parse_name::<ActorName>("actor", &wire.actor)?,
            },
            subject: decode_subject(wire.subject.as_ref())?,
            other_names: Default::default(),
            amounts: decode_amounts("amounts", wire.amounts.as_ref())?,
            minimum: Default::default(),
            ttl_ms: wire.ttl_ms,
            key: None,
        };
        let answer = self.cx.propose_one(Command::IssueShard(Box::new(issue)), at).await?;
        Ok(v1::IssueBudgetResponse { shard: Some(shard_from_answer(&answer)?.as_ref().into()) })
    }

    async fn read_shards(
        &self,
        request: Request<v1::ListShardsRequest>,
    ) -> Result<v1::ListShardsResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let wire = request.into_inner();
        let tenant =
            wire.tenant.as_deref().map(|name| fields::parse_name::<TenantId>("tenant", name)).transpose()?;
        let gateway = wire
            .gateway
            .as_deref()
            .map(|name| fields::parse_name::<GatewayName>("gateway", name))
            .transpose()?;
        let after = wire.after.as_deref().map(|id| fields::parse_name::<ShardId>("after", id)).transpose()?;
        let from = after.map_or(ShardId(0), |id| ShardId(id.0.saturating_add(1)));
        let most = self.cx.entries_max(wire.entries_max);
        self.cx.wait_for_read_point(wire.stale, at).await?;
        let wanted = |row: &&Shard| {
            (wire.all || row.state.is_open())
                && tenant.as_ref().is_none_or(|tenant| row.subject.tenant == *tenant)
                && gateway.as_ref().is_none_or(|gateway| row.holder.name() == gateway)
        };
        let (shards, more) = self.cx.replica().read(|book| {
            let shards = book.shards_from(from).filter(wanted).map(v1::ShardEntry::from);
            pages::take_first_entries(shards, most, PAGE_BYTES_MAX)
        });
        Ok(v1::ListShardsResponse { shards, more })
    }

    async fn read_keys(
        &self,
        request: Request<v1::ListShardKeysRequest>,
    ) -> Result<v1::ListShardKeysResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::ListShardKeysRequest { stale, page } = request.into_inner();
        let after = pages::parse_after::<GatewayName>(page.as_ref())?;
        self.cx.wait_for_read_point(stale, at).await?;
        let (keys, listed) = self.cx.replica().read(|book| {
            let keys = book.shard_keys().map(v1::ShardKeyEntry::from).collect();
            let gateways = book.gateways_after(after.as_ref()).map(v1::GatewayEntry::from);
            (keys, self.cx.fill_page(page.as_ref(), gateways, |gateway| gateway.name.clone()))
        });
        let (gateways, next) = listed?;
        Ok(v1::ListShardKeysResponse { cluster_id: self.cx.cluster_id.clone(), keys, gateways, next })
    }

    async fn propose_key_removal(
        &self,
        request: Request<v1::RemoveShardKeyRequest>,
    ) -> Result<v1::RemoveShardKeyResponse, Failure> {
        let at = deadline::for_call(request.metadata(), self.cx.bounds.deadline)?;
        let v1::RemoveShardKeyRequest { id, actor } = request.into_inner();
        let actor = fields::parse_name::<ActorName>("actor", &actor)?;
        let set = SetShardKey { id: decode_key_id("id", &id)?, public: None, actor };
        match self.cx.propose_one(Command::SetShardKey(set), at).await? {
            (Answer::ShardKey { changed }, _) => Ok(v1::RemoveShardKeyResponse { changed }),
            (answer, revision) => Err(answer_to_failure(&answer, revision)),
        }
    }

    async fn key(&self) -> Result<Arc<Key>, Failure> {
        let cx = Arc::clone(&self.cx);
        let key = tokio::task::spawn_blocking(move || cx.signer.key()).await;
        let key = key.map_err(|error| failures::node_failed(error.to_string()))?;
        key.map_err(|error| {
            tracing::error!(%error, "cannot issue emergency shards; repair the key file (shard_key_file)");
            Failure::new(ErrorReason::Unsupported, error.to_string())
        })
    }

    /// The actor that adds this node's key to the ring.
    fn actor(&self) -> Result<ActorName, Failure> {
        Ok(fields::parse_name::<ActorName>("actor", &format!("node-{}", self.cx.node_id))?)
    }
}

/// The hash of the secret that a gateway made when it started. Refuses short secrets, because they can be guessed.
fn hash_gateway_secret(secret: &str) -> Result<SecretHash, FieldError> {
    if !SHARD_SECRET_BYTES.contains(&secret.len()) {
        let least = SHARD_SECRET_BYTES.start();
        let most = SHARD_SECRET_BYTES.end();
        return Err(FieldError::new("secret", format!("must have {least} to {most} bytes")));
    }
    Ok(SecretHash::of(secret))
}

fn make_issue_command(
    requested: &v1::ShardAsk,
    holder: &ShardHolder,
    key: &Key,
) -> Result<Command, FieldError> {
    let issue = IssueShard {
        id: fields::parse_name::<ShardId>("id", &requested.id)?,
        holder: holder.clone(),
        subject: decode_subject(requested.subject.as_ref())?,
        other_names: decode_other_names("other_names", &requested.other_names)?,
        amounts: decode_amounts("amounts", requested.amounts.as_ref())?,
        minimum: decode_amounts("minimum", requested.minimum.as_ref())?,
        ttl_ms: None,
        key: Some(key.id()),
    };
    Ok(Command::IssueShard(Box::new(issue)))
}

/// The certificate of a committed shard, or the reason for the refusal. The leader signs only committed shards.
fn signed_answer(answer: &Answer, revision: u64, cluster_id: &str, key: &Key) -> v1::ShardAnswer {
    let certificate = match answer {
        Answer::Shard(shard) => Certificate::of(shard, cluster_id).ok_or_else(failures::lost_answer),
        other => Err(answer_to_failure(other, revision)),
    };
    let answer = match certificate {
        Ok(certificate) => v1::shard_answer::Answer::Certificate(key.sign(&certificate)),
        Err(failure) => v1::shard_answer::Answer::Refused(failure.into()),
    };
    v1::ShardAnswer { answer: Some(answer) }
}

fn shard_from_answer((answer, revision): &(Answer, u64)) -> Result<Arc<Shard>, Failure> {
    match answer {
        Answer::Shard(shard) => Ok(Arc::clone(shard)),
        other => Err(answer_to_failure(other, *revision)),
    }
}

fn answer_to_failure(answer: &Answer, revision: u64) -> Failure {
    match answer {
        Answer::Refused(refusal) => Failure::from(refusal).at_revision(revision),
        _ => failures::lost_answer(),
    }
}
