//! The handler of the admin API that explains whether this gateway would admit a given request, and why. It reserves
//! nothing.

use holdfast_client::{Amounts, Key, SentLabels, Unit, v1};
use holdfast_proto::documents;
use holdfast_proto::json::Explained;
use holdfast_proto::ledger::command::Request;
use holdfast_proto::ledger::ids::{CredentialId, TenantId, UserId};
use schemars::JsonSchema;
use serde::Deserialize;

use super::call::Call;
use super::fields::{self, LabelValues, Name, Quantities, name, optional_name};
use super::problem::{Answer, Problem};
use crate::answer::refuse_key_as_model;
use crate::explain::{Prediction, Trial};

// `struct Name::of(arguments)` also generates the constructor `of`, which sets each field to the expression after its `=`.
// `..name: T` puts the fields of the document `T` into the same JSON object.
documents! {
    pub(super) struct Explanation::of(answer: &v1::ExplainResponse, request: &Request, currency: Option<String>, is_unpriced: bool, warning: Option<String>) {
        ..decision: Explained = Explained::of(answer),
        tenant: String = request.tenant.to_string(),
        user: Option<String> = request.user.as_ref().map(UserId::to_string),
        currency: Option<String> = currency,
        /// A limit counts money, and the model has no price. This gateway forwards no such request
        unpriced: bool = is_unpriced,
        /// The question names no key, and its user is a frozen or removed person. Or a program that reserves by itself would get another decision. Or a fallback would be asked first. Or a request in another API would get another decision. Each warning has its own line
        warning: Option<String> = warning,
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Question {
    tenant: Option<Name>,
    key: Option<Name>,
    user: Option<Name>,
    route: Name,
    model: Option<Name>,
    region: Option<Name>,
    labels: LabelValues,
    amounts: Option<Quantities>,
    prompt_tokens: Option<u64>,
}

pub(super) async fn post(call: &Call, question: Question) -> Answer<Explanation> {
    refuse_key_as_model(question.model.as_deref().unwrap_or_default())?;
    let plan = call.require_plan().await?;

    // Build the request that the question describes.
    let mut labels = plan.sort_labels(&fields::labels(&question.labels)?);
    let key = match optional_name::<CredentialId>("key", question.key.as_deref())? {
        Some(id) => Some(call.client.key(&id).await?),
        None => None,
    };
    let (tenant, user) = identify_caller(call, &question, key.as_ref(), &mut labels)?;
    let request = Request {
        tenant,
        user,
        route: name("route", &question.route)?,
        model: optional_name("model", question.model.as_deref())?,
        region: optional_name("region", question.region.as_deref())?,
        labels,
        other_names: Default::default(),
        amounts: fields::amounts("amounts", &question.amounts.unwrap_or_default(), &plan)?,
        minimum: Amounts::NONE,
        hold_ttl_ms: None,
    };
    let prompt_tokens = question.prompt_tokens.unwrap_or(0);
    if prompt_tokens > request.amounts.get(Unit::Tokens).unwrap_or(0) {
        return Err("prompt_tokens is a part of amounts.tokens, which must be at least as many".into());
    }

    let trial = Trial {
        client: &call.client,
        policy: &call.policy_for(&plan),
        knowledge: call.api.share_knowledge(),
        prompt_tokens,
        is_thorough: true,
    };
    let Prediction { answer, is_unpriced, warnings, .. } =
        trial.explain(request.clone(), key.as_ref()).await?;
    let warning = (!warnings.is_empty()).then(|| warnings.join("\n"));
    Ok(Explanation::of(&answer, &request, plan.currency.clone(), is_unpriced, warning))
}

/// The tenant and the user who would make the request. If the question names a key, the key's labels are added to `labels`.
/// If it names no key and is about the visitor (who calls this API), the labels of the visitor's own credential are added.
fn identify_caller(
    call: &Call,
    question: &Question,
    key: Option<&Key>,
    labels: &mut SentLabels,
) -> Result<(TenantId, Option<UserId>), Problem> {
    let tenant: Option<TenantId> = optional_name("tenant", question.tenant.as_deref())?;
    let user: Option<UserId> = call.user(question.user.as_deref())?;
    let Some(key) = key else {
        let tenant = tenant.ok_or("name a tenant or a key")?;
        let is_about_visitor = (call.visitor.tenant(), call.visitor.user()) == (Some(&tenant), user.as_ref());
        if is_about_visitor {
            labels.of_credential = call.visitor.labels().joined(&labels.of_credential);
        }
        return Ok((tenant, user));
    };
    let (key_tenant, user) = key.caller(user, labels)?;
    if tenant.is_some_and(|tenant| tenant != key_tenant) {
        return Err(format!("key {} belongs to somebody else; leave out the tenant", key.id).into());
    }
    Ok((key_tenant, user))
}
