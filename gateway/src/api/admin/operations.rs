//! The table of all operations of the admin API. `proto/src/access.rs` says who may use each operation.
//!
//! A row has the operation's id, its route, `? "PARAMETERS"`, `(TYPE OF THE BODY)`, `if "match"` if it takes a condition, its handler
//! and its summary. The handler's result, `Answer<T>` with a [`Reply`], says what it answers.
//!
//! A handler with a body gets it as its second argument.

use futures_util::future::BoxFuture;
use holdfast_proto::access::{Rule, rule_of_gateway_route};

use super::call::Call;
use super::problem::{Answer, Problem};
use super::reply::Reply;
use super::{
    balances, changes, cluster, decisions, errors, explain, key_file, keys, me, models, people, plans,
    standing, tenants, usage, webhooks,
};
use crate::answer::{self, format_for_message};
use crate::api::description::{Description, Entry, PROBLEM, Shape, schema_of};

pub(super) struct Operation {
    pub(super) id: &'static str,
    /// The method and the path.
    route: &'static str,
    summary: &'static str,
    /// The names of its query parameters, separated by spaces. In `NAME:KIND`, the kind selects the explanation in
    /// `description/parameters.rs`.
    query: &'static str,
    pub(super) body: Option<Shape>,
    describe_answer: fn(&mut Entry<'_>),
    pub(super) is_conditional: bool,
    pub(super) handler: for<'a> fn(&'a Call) -> BoxFuture<'a, Answer>,
}

/// Stands for the parameters that choose rows of the usage record. Their own code checks them.
const SELECTION: &str = "selection";

/// The operations that add or take an amount. A repeat of any other one changes nothing.
const WITH_IDEMPOTENCY_KEY: [&str; 2] = ["adjust", "reverseRequest"];

/// The handler is never called. It only lets the compiler infer the type of the reply.
fn describe_answer<T: Reply>(entry: &mut Entry<'_>, _handler: impl AsyncFn(&Call) -> Answer<T>) {
    T::describe(entry);
}

macro_rules! operations {
    ($($id:ident $route:literal $(? $query:literal)? $(($body:ty))? $(if $condition:literal)? = $handler:path, $summary:literal;)*) => {
        pub(super) static OPERATIONS: &[Operation] = &[$(Operation {
            id: stringify!($id),
            route: $route,
            summary: $summary,
            query: concat!($($query)?),
            body: operations!(@body $($body)?),
            describe_answer: operations!(@answer $handler $(, $body)?),
            is_conditional: !concat!($($condition)?).is_empty(),
            handler: operations!(@handler $handler $(, $body)?),
        }),*];
    };
    (@body) => { None };
    (@body $body:ty) => { Some(schema_of::<$body>) };
    (@answer $handler:path $(, $body:ty)?) => {
        |entry| describe_answer(entry, async |call: &Call| $handler(call $(, call.body::<$body>()?)?).await)
    };
    (@handler $handler:path $(, $body:ty)?) => {
        |call| Box::pin(async move { $handler(call $(, call.body::<$body>()?)?).await.map(Reply::respond) })
    };
}

operations! {
    me "GET /api/me" = me::get, "Who the caller is, what it may do, and what it has left";

    getLimits "GET /api/admin/quota" ? "tenant user label lane after most" = balances::get_subject_limits,
        "All limits of a tenant, a user, a key or a run. Without a tenant: global limits and groups";
    listBalances "GET /api/admin/balances" ? "limit tenant user route model region label order:rank most" = balances::list,
        "The totals that are nearest to their limit, or the largest of one limit";
    listRates "GET /api/admin/rates" ? "tenant user" = balances::list_rates,
        "The shared rates, the quotas of providers and the lines, with the tenants and users that use them now";
    explain "POST /api/admin/explain" (explain::Question) = explain::post, "Whether a request would pass, and why. Changes nothing";
    getStanding "GET /api/admin/standing" ? "tenant user label" = standing::get,
        "Whether a tenant, a user, a key or a run can make a small request now, and what blocks it";
    listAmounts "GET /api/admin/amounts" ? "limit tenant user route model region label after most" = changes::amounts,
        "The amounts that were set for single subjects";
    setAmount "PUT /api/admin/amounts" (changes::NewAmount) = changes::set_amount, "Sets the amount of a limit for one subject";
    previewAmount "POST /api/admin/amounts/preview" (changes::NewAmount) = changes::preview_amount,
        "The balance of one subject, as it would be with this amount. Changes nothing";
    removeAmount "DELETE /api/admin/amounts" ? "limit:neededLimit tenant user route model region label" = changes::remove_amount,
        "Removes the amount of a subject, so that the plan's counts again";
    adjust "POST /api/admin/adjustments" (changes::NewAdjustment) = changes::adjust, "Books an adjustment or a boost, once for each id or idempotency key";
    previewAdjustment "POST /api/admin/adjustments/preview" (changes::NewAdjustment) = changes::preview_adjustment,
        "The balance, as it would be after this adjustment. Changes nothing";
    listFreezes "GET /api/admin/freezes" ? "tenant after most" = balances::freezes,
        "The active freezes. A page ends with the last freeze of a tenant";
    freeze "POST /api/admin/freezes" (changes::NewFreeze) = changes::freeze, "Refuses new requests of a subject on one route, or on all";
    unfreeze "POST /api/admin/freezes/lift" (changes::NewFreeze) = changes::unfreeze, "Lifts the freeze with these names, and that for the name under which the plan lists its model";

    listTenants "GET /api/admin/tenants" ? "search label after most" = tenants::list,
        "The tenants that have a record, labels, a key or an account";
    getTenant "GET /api/admin/tenants/{tenant}" = tenants::get, "The record and the labels of a tenant";
    setTenant "PUT /api/admin/tenants/{tenant}" (tenants::NewRecord) if "match" = tenants::set, "Replaces the record of a tenant";
    removeTenant "DELETE /api/admin/tenants/{tenant}" if "match" = tenants::remove,
        "Removes the record that was set, so that the plan's counts again";
    closeTenant "POST /api/admin/tenants/{tenant}/close" (decisions::Reason) = tenants::close,
        "Refuses all requests of a tenant, and removes its keys. Its usage stays in the record";
    reopenTenant "POST /api/admin/tenants/{tenant}/reopen" (decisions::Reason) = tenants::reopen, "Admits the requests of a closed tenant again";
    setTenantTier "PUT /api/admin/tenants/{tenant}/tier" (tenants::NewTier) = tenants::set_tier,
        "Moves a tenant to a tier of the plan, and keeps the rest of its record";
    setTenantLabels "PATCH /api/admin/tenants/{tenant}/labels" (tenants::NewLabels) = tenants::set_labels,
        "Sets labels of a tenant. Null gives a label the plan's value again";
    listWebhooks "GET /api/admin/webhooks" ? "tenant after most" = webhooks::list, "The webhooks of tenants. With the tenant `{platform}`: that of the platform, or none";
    setWebhook "PUT /api/admin/tenants/{tenant}/webhook" (webhooks::NewWebhook) = webhooks::set, "Sets the webhook of a tenant";
    removeWebhook "DELETE /api/admin/tenants/{tenant}/webhook" = webhooks::remove, "Removes the webhook of a tenant";
    getPlatformWebhook "GET /api/admin/webhook" = webhooks::get_platform_webhook, "The webhook of the whole platform";
    setPlatformWebhook "PUT /api/admin/webhook" (webhooks::NewWebhook) = webhooks::set, "Sets the webhook of the whole platform";
    removePlatformWebhook "DELETE /api/admin/webhook" = webhooks::remove, "Removes the webhook of the whole platform";
    testPlatformWebhook "POST /api/admin/webhook/test" = webhooks::test, "Makes an event that the platform's webhook gets";

    listKeys "GET /api/admin/keys" ? "tenant user search after most" = keys::list, "Keys, without their secrets";
    createKey "POST /api/admin/keys" (keys::NewKey) = keys::create, "Makes a key. Only this answer has its secret";
    checkKeyFile "POST /api/admin/key-file/check" (key_file::KeyFileUpload) = key_file::check,
        "The keys that a CSV file asks for, or the problems of its rows. Changes nothing";
    getKey "GET /api/admin/keys/{id}" = keys::get, "One key, without its secret";
    rotateKey "POST /api/admin/keys/{id}/rotate" (keys::Rotation) = keys::rotate, "Gives a key a new secret. The old one stops working";
    setKeyExpiry "POST /api/admin/keys/{id}/expiry" (keys::Expiry) = keys::set_expiry, "Changes when a key expires. Its secret stays";
    removeKey "DELETE /api/admin/keys/{id}" = keys::remove, "Removes a key";

    listPeople "GET /api/admin/people" ? "search tenant leads_of:tenant named after most" = people::list,
        "People who have signed in, or whom an operator has stopped";
    getPerson "GET /api/admin/people/{user}" = people::get, "One person, with all that an act on this name would hit";
    freezePerson "POST /api/admin/people/{user}/freeze" (decisions::Reason) = people::freeze, "Stops a person in every team";
    unfreezePerson "POST /api/admin/people/{user}/unfreeze" (decisions::Reason) = people::unfreeze, "Lifts the freeze of a person";
    removePerson "POST /api/admin/people/{user}/remove" (decisions::Reason) = people::remove,
        "Ends the sessions, keys and present tokens of a person, and freezes the name where it is known";

    sumUsage "GET /api/admin/usage/report" ? "by most:largest format:sums selection" = usage::sum, "Sums of the usage record";
    getActivity "GET /api/admin/usage/activity" ? "interval by:byModel after:lastRow selection" = usage::activity::get,
        "Requests, errors, refusals and times, by minute or hour. Add up the answers, to read each row only once";
    listUsage "GET /api/admin/usage/rows" ? "search:request order legs after most selection" = usage::list, "Rows of the usage record";
    getRequest "GET /api/admin/usage/requests/{id}" = usage::request, "The rows of one request, with the arithmetic of its price";
    findError "GET /api/admin/errors/{id}" = errors::get, "A recent error of this gateway, by its request id";
    exportUsage "GET /api/admin/usage/export" ? "format selection" = usage::export, "All chosen rows as a file";
    listEvents "GET /api/admin/events" ? "tenant after most" = usage::events, "The events that the ledger keeps, newest first";

    listDisputes "GET /api/admin/disputes" ? "after most" = decisions::disputes, "Disputed usage that waits for an operator";
    confirmDispute "POST /api/admin/disputes/{id}/confirm" (decisions::Confirmation) = decisions::confirm,
        "Books disputed usage, unless it has grown since it was read";
    voidDispute "POST /api/admin/disputes/{id}/void" (decisions::Reason) = decisions::void, "Drops disputed usage";
    previewReversal "GET /api/admin/usage/requests/{id}/reverse" = usage::refund::preview,
        "What a refund of all the rest of a request would take back, and from which periods";
    reverseRequest "POST /api/admin/usage/requests/{id}/reverse" (decisions::Reversing) = decisions::reverse,
        "Takes back what a request or report has booked, whole or in part";
    listUnknown "GET /api/admin/unknown" ? "tenant after most" = decisions::list_unknown, "Reservations with unknown usage, oldest first";
    resolveUnknown "POST /api/admin/unknown/{id}/resolve" (decisions::Resolution) = decisions::resolve, "Says what such a reservation has used";

    getPlan "GET /api/admin/plan" = plans::get, "The active plan";
    applyPlan "PUT /api/admin/plan" (plans::NewPlan) if "match" = plans::apply, "Activates a plan. Needs a condition";
    checkPlan "POST /api/admin/plan/check" (plans::PlanDocument) = plans::check, "The problems and warnings of a document, by line";
    editPlan "POST /api/admin/plan/edit" (plans::PlanEdit) = plans::edit, "A document with one place changed. Stores nothing";
    diffPlan "POST /api/admin/plan/diff" (plans::Comparison) = plans::diff, "What a document or a generation would change, and for whom";
    rollBackPlan "POST /api/admin/plan/rollback" (plans::Rollback) if "match" = plans::roll_back,
        "Activates an earlier plan again. Needs a condition";
    getPlanStatus "GET /api/admin/plan/status" = plans::status, "The decisions of the shadow lane, and what rollbacks have left open";
    listPlans "GET /api/admin/plans" = plans::list, "The stored plans, newest first";
    getPlanVersion "GET /api/admin/plans/{generation}" = plans::get, "The plan of a generation";

    listModels "GET /api/admin/models" ? "named:models" = models::list, "The prices of the plan, or those that some models get";
    listUpstreams "GET /api/admin/upstreams" = models::upstreams, "The upstreams of this gateway, without their secrets";
    testUpstream "POST /api/admin/upstreams/{upstream}/test" = models::test, "Asks an upstream for its models, or else sends an empty chat. Costs nothing";

    getCluster "GET /api/admin/cluster" = cluster::get, "The nodes, the leader, and each node's last audit";
    listGateways "GET /api/admin/gateways" ? "after most" = cluster::gateways, "The gateways that have registered for emergency shards";
    listShards "GET /api/admin/shards" ? "tenant gateway after most" = cluster::shards, "The emergency shards that are out";
    audit "POST /api/admin/audit" = cluster::audit, "Lets every node check its book. Changes nothing";
}

/// Adds the admin API to the description.
pub(in crate::api) fn describe(all: &mut Description) {
    for operation in OPERATIONS {
        let mut entry = all.add(operation.id, operation.route, operation.summary);
        let rule = operation.rule();
        entry.set("tags", ["admin"]).set("description", rule.map(|rule| format!("For the roles: {rule}.")));
        entry
            .parameters("path", operation.variable().unwrap_or_default())
            .parameters("query", operation.query);
        entry.parameters("header", if operation.is_conditional { "If-Match If-None-Match" } else { "" });
        entry.parameters(
            "header",
            if WITH_IDEMPOTENCY_KEY.contains(&operation.id) { "Idempotency-Key" } else { "" },
        );
        if let Some(body) = operation.body {
            entry.body(body);
        }
        (operation.describe_answer)(&mut entry);
        for status in ["4XX", "5XX"] {
            let meaning = "A problem. Unless its `code` is `outcome_unknown`, nothing was changed";
            entry.answer(status, meaning, PROBLEM, schema_of::<answer::Problem<'_>>);
        }
    }
}

impl Operation {
    pub(super) fn method(&self) -> &'static str {
        self.route.split(' ').next().unwrap_or_default()
    }

    pub(super) fn path(&self) -> &'static str {
        self.route.rsplit(' ').next().unwrap_or_default()
    }

    /// The name of the variable part of its path.
    pub(super) fn variable(&self) -> Option<&'static str> {
        self.route.split(['{', '}']).nth(1)
    }

    pub(super) fn rule(&self) -> Option<Rule> {
        rule_of_gateway_route(self.method(), self.path())
    }

    /// Refuses unknown and repeated parameters.
    pub(super) fn check_query(&self, query: &[(String, String)]) -> Result<(), Problem> {
        let known: Vec<&str> =
            self.query.split_whitespace().filter_map(|word| word.split(':').next()).collect();
        if known.contains(&SELECTION) {
            return Ok(());
        }
        for (at, (name, _)) in query.iter().enumerate() {
            if !known.contains(&name.as_str()) {
                let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                return Err(format!(
                    "{:?} is an unknown parameter; this operation takes {known}",
                    format_for_message(name)
                )
                .into());
            }
            if !matches!(name.as_str(), "label" | "named")
                && query[..at].iter().any(|(earlier, _)| earlier == name)
            {
                return Err(format!("the parameter {name} comes twice").into());
            }
        }
        Ok(())
    }
}
