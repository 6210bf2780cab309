//! The OpenAPI description of the paths that the gateway answers itself, such as quotas and usage. The admin API and
//! the reservations API have their descriptions beside their routes.

use serde_json::json;

use super::{Description, JSON, PROBLEM, schema_of};
use crate::answer::Problem;
use crate::api::quota::Quota;
use crate::api::set_quota::SetQuota;
use crate::api::usage::{Usage, UsageRows, UsageSums};

const MALFORMED: (&str, &str) = ("400", "A parameter is malformed");
const UNKNOWN_CALLER: (&str, &str) = ("401", "The credential is missing or not valid");
const NO_OPERATOR: (&str, &str) = ("403", "The credential is not an operator's");
const NO_LEDGER: (&str, &str) = ("503", "The ledger is out of reach");

const OF_QUOTA: &[(&str, &str)] = &[
    ("400", "A parameter is malformed, or the plan has no such label of a caller or a credential"),
    UNKNOWN_CALLER,
    ("404", "The tenant does not exist, or this credential may not see it or these labels"),
    NO_LEDGER,
];

const OF_SETTING: &[(&str, &str)] = &[
    ("400", "The body is malformed; nothing was changed"),
    UNKNOWN_CALLER,
    NO_OPERATOR,
    ("409", "The ledger refused the change; nothing was changed"),
    ("503", "The ledger is out of reach; nothing was changed"),
    ("504", "The change may have been made, or only the limit was set: `detail` says which. Send it again"),
];

const OF_USAGE: &[(&str, &str)] = &[
    ("400", "A parameter is malformed, or does not go with `by`"),
    UNKNOWN_CALLER,
    NO_OPERATOR,
    ("404", "The plan does not have this limit"),
    ("501", "The upgrade of the cluster is not finished, so it does not count this yet"),
    NO_LEDGER,
];

const OF_RECORD: &[(&str, &str)] = &[
    MALFORMED,
    UNKNOWN_CALLER,
    (
        "410",
        "Some of the rows are removed, for the reason in `cause`. `first_kept` is the number of the oldest row, and `covered_from` the earliest possible `from`",
    ),
    ("501", "The upgrade of the cluster is not finished, so it has no usage record"),
    ("503", "The ledger is out of reach or busy, or no node has the rows now"),
];

pub(super) fn describe(all: &mut Description) {
    let problem = schema_of::<Problem<'_>>;
    let text = schema_of::<String>;
    all.add("getQuota", "GET /api/quota/{tenant}", "What a tenant has used and has left")
        .parameters("path", "tenant:exactName")
        .parameters("query", "user:addedUser label:addedLabel after:ofQuota")
        .answer("200", "The present figures", JSON, schema_of::<Quota>)
        .answers(OF_QUOTA, PROBLEM, problem);
    all.add("setQuota", "POST /admin/quota/set", "Sets what a tenant has used, or its limit. For operators")
        .body(schema_of::<SetQuota>)
        .answer("200", "The figures after the change", JSON, schema_of::<Quota>)
        .answers(OF_SETTING, PROBLEM, problem);
    let summary = "Who uses most, what each model costs, and who was refused by what. For operators";
    all.add("getUsage", "GET /api/usage", summary)
        .parameters("query", "by:about limit:usedLimit tenant:onlyTenant hours most:lines format:sums")
        .table("The present figures", schema_of::<Usage>)
        .answers(OF_USAGE, PROBLEM, problem);
    let summary = "A page of the usage record. A tenant or a user reads only its own rows";
    all.add("listUsageRows", "GET /api/usage/rows", summary)
        .parameters("query", "selection order most after legs:withLegs")
        .answer("200", "The page", JSON, schema_of::<UsageRows>)
        .answer("409", "The cursor is of another cluster", PROBLEM, problem)
        .answers(OF_RECORD, PROBLEM, problem);
    let summary = "Sums of the usage record. A tenant or a user reads only its own rows";
    all.add("getUsageReport", "GET /api/usage/report", summary)
        .parameters("query", "by selection format:sums")
        .table("One line for each combination of values, and for each currency", schema_of::<UsageSums>)
        .answers(OF_RECORD, PROBLEM, problem);
    all.add("usagePage", "GET /usage", "Leads a browser to the console")
        .set("security", json!([]))
        .answer("200", "This gateway has no console. The page says where the figures are", "text/html", text)
        .header("307", "Location", &json!({"type": "string"}), "The address of the console")
        .set_at("/responses/307", "description", "The console has the figures");
    all.add("live", "GET /livez", "Whether the process works").set("security", json!([])).answer(
        "200",
        "The process works",
        "text/plain",
        text,
    );
    all.add("ready", "GET /readyz", "Whether requests should be sent here")
        .parameters("query", "during_outage")
        .set("security", json!([]))
        .answer("200", "They should; a second line says if the ledger is out of reach", "text/plain", text)
        .answer("400", "The parameter has a wrong value", "text/plain", text)
        .answer("503", "They should not; the text says why", "text/plain", text);
    all.add("metrics", "GET /metrics", "Metrics for Prometheus").set("security", json!([])).answer(
        "200",
        "The metrics in Prometheus' text format",
        "text/plain",
        text,
    );
}
