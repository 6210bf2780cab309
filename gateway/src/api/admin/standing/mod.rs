//! Finds the standing of a subject: the answer to "Can I make a request now?" A *block* is one reason for a refusal.
//!
//! The gateway asks the ledger whether it would admit a small chat request, once for each API key that the subject
//! could use. If that request would pass, the gateway also checks the subject's recent real refusals.

mod refusals;

use std::collections::BTreeMap;
use std::sync::Arc;

use holdfast_client::admission::engine::policy::Policy;
use holdfast_client::{Amounts, CallError, ErrorReason, Failure, KeyStop, Labels, SentLabels, Unit, v1};
use holdfast_proto::convert::labels::decode_labels;
use holdfast_proto::documents;
use holdfast_proto::json::Instant;
use holdfast_proto::ledger::answer::Reason;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::credential::KeyOptions;
use holdfast_proto::ledger::ids::{CredentialId, ModelName, TenantId, UserId};
use holdfast_proto::ledger::labels::KEY;
use holdfast_proto::ledger::plan::{LabelSource, Level, Limit, Plan, TokenClasses};
use holdfast_proto::people::PERSON_FROZEN;

use self::refusals::RecentRows;
use super::balances::Balance;
use super::call::Call;
use super::fields::name;
use super::problem::{Answer, Problem};
use crate::answer::{EXPIRED, FROZEN};
use crate::explain::{Trial, find_refusal};
use crate::llm::Form;

/// Input and output tokens of the test request. An amount of 0 would pass a limit that is used up. A tiny amount would
/// pass too, because real requests leave a small remainder.
const USUAL_TOKENS: (u64, u64) = (2_000, 1_000);

/// The same, for a limit that is too small for the usual chat.
const FEWER_TOKENS: [(u64, u64); 3] = [(200, 100), (20, 10), (1, 1)];

/// Most tenants, keys of one user in each, and models that are asked about.
const TENANTS_MAX: usize = 8;
const KEYS_MAX: usize = 20;
const MODELS_MAX: usize = 3;

/// A budget that has refused a real request still counts as blocking while at least this part of it is used, in parts
/// per million.
const NEARLY_FULL_PPM: u64 = 950_000;

/// The value of a required label that the question leaves open.
const ANY_VALUE: &str = "any";

documents! {
    /// Whether a subject can make a small request now
    pub(super) struct Standing {
        /// No key of the subject can make one, or the latest real requests were refused
        blocked: bool,
        /// What stops some keys, or all
        blocks: Vec<Block>,
        /// The fullest total of the user, of one of their keys, or of the run
        fullest: Option<Balance>,
        /// The latest request that a budget has refused in the last hour, unless its model has answered since
        refused?: Option<RealRefusal>,
    }

    /// What refuses a request
    pub(super) struct Block {
        #[schemars(extend("enum" = ["spent", "held", "debt", "never fits", "frozen", "expired", "stopped", "rule"]))]
        cause: &'static str,
        /// How the refusal of a request begins
        message: String,
        limit: Option<String>,
        /// `null`: no limit refuses, or its amounts are not for the caller to see
        balance: Option<Balance>,
        /// `null`: waiting does not help, or the time is not known
        until: Option<Instant>,
        /// Who can end it. An operator always can. `holder`: whoever has the key
        #[schemars(extend("enum" = ["holder", "lead", "operator"]))]
        changed_by: &'static str,
        /// The keys that it stops
        keys: Vec<String>,
        /// Set if a small request would pass, but real requests were refused
        refused?: Option<RealRefusal>,
    }

    pub(super) struct RealRefusal {
        model: Option<String>,
        limit: String,
        at: Instant,
    }
}

/// One identity under which a subject makes requests: with one of its keys, or without a key.
struct RequestIdentity {
    tenant: TenantId,
    user: Option<UserId>,
    labels: SentLabels,
    key: Option<String>,
    /// Set if this identity is blocked regardless of any limit, for example because its key has expired.
    access_block: Option<Block>,
}

struct StandingChecker<'a> {
    call: &'a Call,
    plan: &'a Plan,
    policy: &'a Policy,
    tenant: &'a TenantId,
}

pub(super) async fn get(call: &Call) -> Answer<Standing> {
    let plan = call.require_plan().await?;
    let user = call.user(call.get("user"))?;
    let tenant = call.parse_parameter("tenant")?.ok_or("name a tenant")?;
    let labels = plan.sort_labels(&decode_labels("label", &call.labels()?)?);
    check_standing(call, &plan, &[tenant], user, labels).await
}

/// A person may have keys in several `tenants`. For somebody without a key, the first one counts.
pub(super) async fn check_standing(
    call: &Call,
    plan: &Arc<Plan>,
    tenants: &[TenantId],
    user: Option<UserId>,
    labels: SentLabels,
) -> Answer<Standing> {
    let policy = &*call.policy_for(plan);
    let identities = select_identities(call, plan, policy, tenants, &user, &labels).await?;
    // The subject counts as blocked until one identity is found that can make a request.
    let mut standing = Standing { blocked: true, blocks: Vec::new(), fullest: None, refused: None };
    let mut fullest = None;
    let mut rows_by_tenant = BTreeMap::new();
    for mut identity in identities {
        let checker = StandingChecker { call, plan, policy, tenant: &identity.tenant };
        let mut found_block = match identity.access_block.take() {
            None => checker.find_block(&identity, &mut fullest).await?,
            access_block => access_block,
        };

        // The test request would pass, so check the recent real refusals.
        if found_block.is_none() {
            if !rows_by_tenant.contains_key(&identity.tenant) {
                rows_by_tenant.insert(
                    identity.tenant.clone(),
                    RecentRows::read(call, &identity.tenant, identity.user.as_ref()).await,
                );
            }
            for refusal in rows_by_tenant[&identity.tenant].list_open(identity.key.as_deref()) {
                if standing.refused.as_ref().is_none_or(|latest| latest.at.0 < refusal.row.at_ms) {
                    standing.refused = Some(RealRefusal::from_row(refusal.row));
                }
                found_block = checker.confirm_refusal(&identity, refusal.row).await?;
                if found_block.is_some() {
                    // If another model has answered since the refusal, the subject is not completely blocked.
                    standing.blocked &= !refusal.has_later_answer;
                    break;
                }
            }
        }
        let Some(block) = found_block else {
            standing.blocked = false;
            continue;
        };
        // Keys that are blocked for the same reason share one entry.
        match standing.blocks.iter_mut().find(|listed| listed.message == block.message) {
            Some(listed) => listed.keys.extend(identity.key),
            None => standing.blocks.push(Block { keys: Vec::from_iter(identity.key), ..block }),
        }
    }
    standing.fullest =
        fullest.map(|(tenant, quota)| Balance::of(Some(tenant.as_str()), &quota, call.client.ledger_ms()));
    Ok(standing)
}

/// The identities that decide the subject's standing, from all its tenants.
async fn select_identities(
    call: &Call,
    plan: &Plan,
    policy: &Policy,
    tenants: &[TenantId],
    user: &Option<UserId>,
    labels: &SentLabels,
) -> Result<Vec<RequestIdentity>, Problem> {
    let mut identities = Vec::new();
    for (index, tenant) in tenants.iter().take(TENANTS_MAX).enumerate() {
        let tenant_identities = StandingChecker { call, plan, policy, tenant }
            .list_identities(user.clone(), labels.clone())
            .await?;
        identities
            .extend(tenant_identities.into_iter().filter(|identity| index == 0 || identity.key.is_some()));
    }
    // Use the keys that work. If there are none, use the keys that do not work. If there are no keys, use the identity
    // without a key.
    let rank = |identity: &RequestIdentity| (identity.key.is_some(), identity.access_block.is_none());
    let best = identities.iter().map(rank).max();
    identities.retain(|identity| Some(rank(identity)) == best);
    Ok(identities)
}

impl RealRefusal {
    fn from_row(row: &v1::UsageRow) -> RealRefusal {
        let model = (!row.model.is_empty()).then(|| row.model.clone());
        RealRefusal { model, limit: row.limit.clone(), at: Instant(row.at_ms) }
    }
}

impl Block {
    fn for_frozen_person() -> Block {
        Block::without_limit("rule", PERSON_FROZEN, "operator")
    }

    fn without_limit(cause: &'static str, message: &str, changed_by: &'static str) -> Block {
        Block {
            cause,
            message: message.to_owned(),
            limit: None,
            balance: None,
            until: None,
            changed_by,
            keys: Vec::new(),
            refused: None,
        }
    }
}

impl StandingChecker<'_> {
    /// The identities to check: the key that `labels` name, or else the user's keys, or else the identity without a
    /// key.
    async fn list_identities(
        &self,
        user: Option<UserId>,
        mut labels: SentLabels,
    ) -> Result<Vec<RequestIdentity>, Problem> {
        let StandingChecker { call, tenant, .. } = self;
        let is_about_caller = call.visitor.tenant() == Some(tenant)
            && (call.visitor.person.is_none() || call.visitor.user() == user.as_ref());
        let named_key =
            labels.of_credential.get(KEY).filter(|key| !key.starts_with(holdfast_oidc::ACTOR_PREFIX));
        let keys = match (named_key, &user) {
            // A tenant's key that asks about its own tenant is checked with its own labels, below.
            _ if is_about_caller && call.visitor.person.is_none() => Vec::new(),
            (Some(key), _) => {
                vec![call.client.credential(name::<CredentialId>("the key", key)?.as_str()).await?]
            }
            (None, Some(user)) if labels.of_credential.is_empty() => self.keys_of(user).await?,
            (None, _) => Vec::new(),
        };
        let mut identities = Vec::new();
        for key in keys {
            if key.tenant() != tenant.as_str() {
                return Err(format!("key {} belongs to another tenant", key.id).into());
            }
            let of_credential = KeyOptions::try_from(&key)?.labels_of(&name("the key", &key.id)?);
            identities.push(RequestIdentity {
                tenant: self.tenant.clone(),
                user: call.user(key.user.as_deref())?.or(user.clone()),
                labels: SentLabels { named: labels.named.clone(), of_credential },
                access_block: self.find_key_block(&key),
                key: Some(key.id),
            });
        }
        if identities.is_empty() {
            labels.of_credential = if is_about_caller {
                call.visitor.labels().joined(&labels.of_credential)
            } else {
                self.with_required(&labels.of_credential, LabelSource::Credential)
            };
            let is_frozen = is_about_caller && call.visitor.is_frozen();
            identities.push(RequestIdentity {
                tenant: self.tenant.clone(),
                user,
                labels,
                key: None,
                access_block: is_frozen.then(Block::for_frozen_person),
            });
        }
        Ok(identities)
    }

    /// What blocks a key regardless of any limit.
    fn find_key_block(&self, key: &v1::CredentialEntry) -> Option<Block> {
        Some(match KeyStop::find(key, self.call.client.ledger_ms())? {
            KeyStop::Expired => Block::without_limit("expired", EXPIRED, "holder"),
            KeyStop::PersonFrozen => Block::for_frozen_person(),
            KeyStop::Holder(why) => Block::without_limit("stopped", &why, "holder"),
        })
    }

    async fn keys_of(&self, user: &UserId) -> Result<Vec<v1::CredentialEntry>, CallError> {
        match self.call.client.list_keys_of(self.tenant, Some(user.to_string())).await {
            // A gateway's credential may list no keys.
            Err(error) if error.reason() == Some(ErrorReason::Denied) => Ok(Vec::new()),
            found => Ok(found?.into_iter().take(KEYS_MAX).collect()),
        }
    }

    /// The labels, with some value for each required label of a source that they lack.
    fn with_required(&self, labels: &Labels, source: LabelSource) -> Labels {
        let required =
            self.plan.labels.iter().filter(|(name, label)| {
                label.required && label.source == source && labels.get(name).is_none()
            });
        let values = required.map(|(name, label)| {
            (name.as_str(), label.values.iter().next().map_or(ANY_VALUE, |value| value.as_str()))
        });
        labels.joined(&Labels::new(values).unwrap_or_default())
    }

    /// The cheapest models that write text and that this identity may use. `None` stands for any model, if the plan
    /// prices none by name.
    fn models(&self, identity: &RequestIdentity) -> Vec<Option<ModelName>> {
        let usable = super::me::models_for(
            self.call,
            self.plan,
            Some((self.tenant, identity.user.as_ref(), &identity.labels.of_credential)),
        );
        let mut priced: Vec<_> = usable
            .iter()
            .filter(|model| self.cost(model, (0, USUAL_TOKENS.1)).is_some_and(|cost| cost > 0))
            .collect();
        priced.sort_by_key(|model| self.cost(model, USUAL_TOKENS));
        let mut models: Vec<_> =
            priced.into_iter().take(MODELS_MAX).map(|model| model.parse().ok()).collect();
        models.resize(models.len().max(1), None);
        models
    }

    fn cost(&self, model: &str, (input, output): (u64, u64)) -> Option<u64> {
        let price = self.policy.resolve_for_hold(model).1.price?;
        Some(price.cost(TokenClasses { input, output, ..TokenClasses::default() }, None))
    }

    /// Tests the cheapest models. Returns `None` if any of them would pass, and otherwise the block of the cheapest
    /// one. Also updates `fullest` with the fullest total below the tenant level.
    async fn find_block(
        &self,
        identity: &RequestIdentity,
        fullest: &mut Option<(TenantId, v1::QuotaLine)>,
    ) -> Result<Option<Block>, Problem> {
        let mut first_block = None;
        for model in self.models(identity) {
            let mut answer = self.explain(identity, model.clone(), USUAL_TOKENS).await?;
            for tokens in FEWER_TOKENS {
                let reason = find_refusal(&answer).map(|refusal| refusal.reason);
                if matches!(reason, Some(ErrorReason::RejectedNeverFits | ErrorReason::Invalid)) {
                    answer = self.explain(identity, model.clone(), tokens).await?;
                }
            }
            let quotas = answer.limits.iter().filter_map(|limit| limit.quota.clone());
            let totals = quotas.filter(|quota| {
                quota.epoch_start_ms.is_some()
                    && self.limit(&quota.limit_id).is_some_and(|limit| self.is_below_tenant(limit))
            });
            let totals = totals.map(|quota| (self.tenant.clone(), quota));
            *fullest = totals.chain(fullest.take()).max_by_key(|(_, quota)| quota.ratio_ppm);
            let Some(refusal) = find_refusal(&answer).filter(|refusal| !self.would_wait(refusal)) else {
                return Ok(None);
            };
            first_block = first_block.or_else(|| Some(self.make_block(&answer, refusal)));
        }
        Ok(first_block)
    }

    /// Checks whether the budget that refused a real request still blocks the subject. Returns `None` if the budget has
    /// room again. The usage record does not have the size of refused requests.
    async fn confirm_refusal(
        &self,
        identity: &RequestIdentity,
        row: &v1::UsageRow,
    ) -> Result<Option<Block>, Problem> {
        let model = row.model.parse::<ModelName>().ok();
        let mut answer = self.explain(identity, model.clone(), USUAL_TOKENS).await?;
        let mut quotas = answer.limits.iter().filter_map(|limit| limit.quota.as_ref());
        let quota = quotas.find(|quota| quota.limit_id == row.limit && quota.ratio_ppm >= NEARLY_FULL_PPM);
        let Some(budget) = self.limit(&row.limit).filter(|limit| limit.shape.calendar().is_some()) else {
            return Ok(None);
        };
        // If the budget is nearly full, ask for one more than is left, to get its refusal. A limit on requests needs no
        // such test, since every request counts as 1.
        if let Some(rest) = quota.and_then(|quota| quota.remaining)
            && budget.unit != Unit::Requests
        {
            let least = Amounts::NONE.with(Unit::Tokens, 1).with(Unit::Micros, 1);
            answer = self
                .explain_amounts(identity, model.clone(), least.with(budget.unit, rest.saturating_add(1)), 0)
                .await?;
        }
        let block = find_refusal(&answer).map(|refusal| self.make_block(&answer, refusal));
        let refused = Some(RealRefusal::from_row(row));
        Ok(block
            .filter(|block| block.limit.as_ref() == Some(&row.limit))
            .map(|block| Block { refused, ..block }))
    }

    /// A full rate with `wait_max` delays requests, and blocks nobody.
    fn would_wait(&self, refusal: &Failure) -> bool {
        refusal.facts.rejection.as_ref().is_some_and(|rejected| {
            let wait_max_ms = self.policy.wait_max_ms(&rejected.limit);
            rejected.retry_after_ms.zip(wait_max_ms).is_some_and(|(needed_ms, most_ms)| needed_ms <= most_ms)
        })
    }

    async fn explain(
        &self,
        identity: &RequestIdentity,
        model: Option<ModelName>,
        tokens: (u64, u64),
    ) -> Result<v1::ExplainResponse, Problem> {
        let micros = self.cost(model.as_ref().map_or("", ModelName::as_str), tokens).unwrap_or(0).max(1);
        let amounts = Amounts::NONE.with(Unit::Tokens, tokens.0 + tokens.1).with(Unit::Micros, micros);
        self.explain_amounts(identity, model, amounts, tokens.0).await
    }

    async fn explain_amounts(
        &self,
        identity: &RequestIdentity,
        model: Option<ModelName>,
        amounts: Amounts,
        prompt_tokens: u64,
    ) -> Result<v1::ExplainResponse, Problem> {
        let chat = self.call.api.config.forwarded().into_iter().find(|rule| rule.form != Form::Plain);
        let route = name("the route", chat.as_ref().map_or("chat.generate", |rule| &rule.route))?;
        let tenant = self.tenant.clone();
        let user = identity.user.clone();
        let region = self.call.api.config.region.parse().ok();
        let named = self.with_required(&identity.labels.named, LabelSource::Caller);
        let request = Request {
            tenant,
            user,
            route,
            model,
            region,
            other_names: Default::default(),
            labels: SentLabels { named, ..identity.labels.clone() },
            amounts,
            minimum: Amounts::NONE,
            hold_ttl_ms: None,
        };
        let trial = Trial {
            client: &self.call.client,
            policy: self.policy,
            knowledge: self.call.api.share_knowledge(),
            prompt_tokens,
            is_thorough: false,
        };
        // The model is only an example. If it is ambiguous or has no upstream, that says nothing about the subject.
        Ok(trial.predict(request).await?.answer)
    }

    fn make_block(&self, answer: &v1::ExplainResponse, Failure { message, facts, .. }: Failure) -> Block {
        let Some(rejected) = facts.rejection else {
            return Block::without_limit("rule", &message, "operator");
        };
        if rejected.reason == Reason::Frozen {
            return Block::without_limit(rejected.reason.as_str(), FROZEN, "operator");
        }
        let refusing = answer.limits.iter().find(|limit| {
            limit.quota.as_ref().is_some_and(|quota| quota.limit_id == rejected.limit.as_str())
        });
        let balance = refusing.and_then(|limit| {
            Some(Balance::of(limit.subject.as_ref()?.tenant.as_deref(), limit.quota.as_ref()?, answer.at_ms))
        });
        // A lead can change a limit only if it divides an amount that another limit sets for the whole tenant.
        let lead_may_change = |limit: &Limit| {
            let covers_whole_tenant = |other: &Limit| {
                other.scope.level == Level::Tenant && other.unit == limit.unit && !self.is_below_tenant(other)
            };
            self.is_below_tenant(limit) && self.plan.limits.iter().any(covers_whole_tenant)
        };
        let changed_by =
            if self.plan.limit(&rejected.limit).is_some_and(lead_may_change) { "lead" } else { "operator" };
        let until = facts.retry_after_ms.map(|wait_ms| Instant(answer.at_ms.saturating_add(wait_ms)));
        Block {
            limit: Some(rejected.limit.to_string()),
            balance,
            until,
            ..Block::without_limit(rejected.reason.as_str(), &message, changed_by)
        }
    }

    fn limit(&self, id: &str) -> Option<&Limit> {
        self.plan.limits.iter().find(|limit| limit.id.as_str() == id)
    }

    /// Whether a limit has separate balances within one tenant, for example for each user or key.
    fn is_below_tenant(&self, limit: &Limit) -> bool {
        let divides = |label: &String| self.plan.source_of(label) != Some(LabelSource::Tenant);
        limit.scope.level == Level::User
            || limit.scope.level == Level::Tenant && limit.labels.iter().any(divides)
    }
}
