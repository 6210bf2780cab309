//! Who may call what: the roles, and the table of the roles that each call and each route needs.
//!
//! Nodes and gateways check the table before they serve a call. Tests compare it with the definitions of all services and with the
//! gateway's OpenAPI document. docs/operate/access.md explains the roles.

use std::fmt;

use holdfast_ledger::credential::Holder;

use self::May::{Everybody, Only};
use self::Role::{Admin, Caller, Gateway, Node, Observer, Operator};

/// What a caller may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Reserves for its own tenant.
    Caller,
    /// Reserves for all tenants, and reads what it needs for that.
    Gateway,
    /// Reads everything but secrets.
    Observer,
    /// Changes plans, records, balances and credentials.
    Operator,
    /// Changes the cluster itself.
    Admin,
    /// Another member of the cluster. Only certificates have this role.
    Node,
}

impl Role {
    /// The role's name in messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Caller => "caller",
            Gateway => "gateway",
            Observer => "observer",
            Operator => "operator",
            Admin => "admin",
            Node => "node",
        }
    }

    /// Whether this role may do all that `other` may.
    pub fn includes(self, other: Role) -> bool {
        match self {
            Admin => other != Node,
            Operator => !matches!(other, Admin | Node),
            Gateway => matches!(other, Gateway | Caller),
            Caller | Observer | Node => other == self,
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl From<&Holder> for Role {
    fn from(holder: &Holder) -> Self {
        match holder {
            Holder::Tenant { .. } => Caller,
            Holder::Operator => Operator,
            Holder::Gateway => Gateway,
            Holder::Observer => Observer,
            Holder::Admin => Admin,
        }
    }
}

/// Who may use a call or a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum May {
    /// Also callers without a credential.
    Everybody,
    /// These roles, and those that include one of them.
    Only(&'static [Role]),
}

impl May {
    /// Whether a caller with this role may use it.
    pub fn admits(self, role: Role) -> bool {
        match self {
            Everybody => true,
            Only(roles) => roles.iter().any(|needed| role.includes(*needed)),
        }
    }
}

/// Its roles as text, for example `gateway or observer`.
impl fmt::Display for May {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Everybody => f.write_str("everybody"),
            Only(roles) => {
                let names: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
                f.write_str(&names.join(" or "))
            }
        }
    }
}

/// Every role but that of members.
const ANYBODY: May = Only(&[Caller, Observer]);

/// Each service with its calls. `node/src/api/access/commands.rs` limits some of them further: an operator cannot change credentials
/// of admins, for example, and a caller only sees its tenant.
const RPCS: &[(&str, &[(&str, May)])] = &[
    (
        "holdfast.v1.Ledger",
        &[
            ("Reserve", Only(&[Caller])),
            ("Start", Only(&[Caller])),
            ("Settle", Only(&[Caller])),
            ("Correct", Only(&[Caller])),
            ("Renew", Only(&[Caller])),
            ("Release", Only(&[Caller])),
            ("ReportUnknown", Only(&[Caller])),
            ("Report", Only(&[Caller])),
            ("GetReservation", Only(&[Caller, Observer])),
            ("Batch", Only(&[Caller])),
        ],
    ),
    ("holdfast.v1.FastLedger", &[("Commands", Only(&[Caller]))]),
    (
        "holdfast.v1.Quotas",
        &[
            ("GetQuota", Only(&[Caller, Observer])),
            ("ListStatements", Only(&[Gateway, Observer])),
            ("ListStatementsPage", Only(&[Gateway, Observer])),
            ("WatchEvents", Only(&[Gateway, Observer])),
        ],
    ),
    (
        "holdfast.v1.Plans",
        &[
            ("Publish", Only(&[Operator])),
            ("Get", Only(&[Gateway, Observer])),
            ("List", Only(&[Gateway, Observer])),
            ("Diff", Only(&[Gateway, Observer])),
            ("Rollback", Only(&[Operator])),
            ("Status", Only(&[Gateway, Observer])),
            ("SetTenant", Only(&[Operator])),
            ("GetTenant", Only(&[Gateway, Observer])),
            ("ListTenants", Only(&[Gateway, Observer])),
            ("SetWebhook", Only(&[Operator])),
            // The address of a webhook can be a secret.
            ("ListWebhooks", Only(&[Operator])),
            ("SetCredential", Only(&[Operator])),
            ("SetKey", Only(&[Operator])),
            ("RemoveCredential", Only(&[Operator])),
            ("GetCredential", Only(&[Observer])),
            ("ListCredentials", Only(&[Observer])),
            ("FindCredential", Only(&[Gateway])),
        ],
    ),
    (
        "holdfast.v1.Limits",
        &[
            ("SetAmount", Only(&[Operator])),
            ("ListAmounts", Only(&[Gateway, Observer])),
            ("SetTenantLabels", Only(&[Operator])),
            ("ListTenantLabels", Only(&[Gateway, Observer])),
            // It shows the figures of limits that tenants share.
            ("Explain", Only(&[Gateway, Observer])),
        ],
    ),
    (
        "holdfast.v1.Operations",
        &[
            ("Audit", Only(&[Observer])),
            ("Freeze", Only(&[Operator])),
            ("Unfreeze", Only(&[Operator])),
            ("ListUnknown", Only(&[Observer])),
            ("ResolveUnknown", Only(&[Operator])),
            ("ListOpen", Only(&[Observer])),
            ("ListDisputes", Only(&[Observer])),
            ("ResolveDispute", Only(&[Operator])),
            // Gateways may only charge usage that was reported to them.
            ("Adjust", Only(&[Gateway])),
        ],
    ),
    (
        "holdfast.v1.Members",
        &[
            ("Status", Only(&[Gateway, Observer, Node])),
            // Clients find the leader by it.
            ("List", Only(&[Caller, Observer, Node])),
            ("TransferLeader", Only(&[Admin])),
            ("Add", Only(&[Admin])),
            ("Promote", Only(&[Admin])),
            ("Remove", Only(&[Admin])),
            ("Replace", Only(&[Admin])),
        ],
    ),
    ("holdfast.v1.Clocks", &[("Accept", Only(&[Admin]))]),
    ("holdfast.v1.Upgrades", &[("Status", Only(&[Gateway, Observer, Node])), ("Finish", Only(&[Admin]))]),
    (
        "holdfast.v1.Emergency",
        &[
            ("RegisterGateway", Only(&[Gateway])),
            ("IssueShards", Only(&[Gateway])),
            ("CloseShard", Only(&[Gateway])),
            ("IssueBudget", Only(&[Operator])),
            ("ListShards", Only(&[Gateway, Observer])),
            ("ListShardKeys", Only(&[Gateway, Observer])),
            ("RemoveShardKey", Only(&[Operator])),
        ],
    ),
    ("holdfast.v1.Backups", &[("Save", Only(&[Admin])), ("ReadPoint", Only(&[Admin, Node]))]),
    (
        "holdfast.v1.Usage",
        &[
            ("ListTop", Only(&[Gateway, Observer])),
            ("ReportTraffic", Only(&[Gateway])),
            ("ListTraffic", Only(&[Gateway, Observer])),
        ],
    ),
    (
        "holdfast.v1.UsageRecord",
        &[
            ("Status", Only(&[Gateway, Observer])),
            // A caller gets only its own rows.
            ("List", ANYBODY),
            ("Watch", ANYBODY),
            ("Report", ANYBODY),
            ("Verify", Only(&[Observer])),
            ("AddRuns", Only(&[Gateway])),
        ],
    ),
    ("holdfast.v1.History", &[("Read", Only(&[Observer]))]),
    (
        // On the port for members.
        "holdfast.v1.Raft",
        &[
            ("StreamAppend", Only(&[Node])),
            ("Heartbeat", Only(&[Node])),
            ("Vote", Only(&[Node])),
            ("PreVote", Only(&[Node])),
            ("TransferLeadership", Only(&[Node])),
            ("InstallSnapshot", Only(&[Node])),
            ("Identify", Only(&[Node])),
            ("CopyRows", Only(&[Node])),
        ],
    ),
    ("grpc.health.v1.Health", &[("Check", Everybody), ("Watch", Everybody)]),
    ("grpc.reflection.v1.ServerReflection", &[("ServerReflectionInfo", ANYBODY)]),
    ("grpc.reflection.v1alpha.ServerReflection", &[("ServerReflectionInfo", ANYBODY)]),
    // On a gateway's port for Envoy.
    ("envoy.service.ratelimit.v3.RateLimitService", &[("ShouldRateLimit", Only(&[Gateway]))]),
];

/// The routes of a node's HTTP port.
const NODE_ROUTES: &[(&str, May)] = &[
    ("/livez", Everybody),
    ("/readyz", Everybody),
    ("/metrics", Only(&[Observer])),
    ("/", Only(&[Observer])),
];

/// The routes of a gateway. All others are forwarded, and take a caller.
const GATEWAY_ROUTES: &[(&str, May)] = &[
    ("/livez", Everybody),
    ("/readyz", Everybody),
    ("/metrics", Only(&[Observer])),
    ("/openapi.json", ANYBODY),
    ("/usage", Only(&[Observer])),
    ("/api/usage", Only(&[Observer])),
    ("/api/usage/rows", Only(&[Caller, Observer])),
    ("/api/usage/report", Only(&[Caller, Observer])),
    ("/api/quota/{tenant}", Only(&[Caller, Observer])),
    ("/admin/quota/set", Only(&[Operator])),
    ("/v1/reservations/{id}", Only(&[Caller])),
    ("/v1/reservations/{id}/start", Only(&[Caller])),
    ("/v1/reservations/{id}/settle", Only(&[Caller])),
    ("/v1/reservations/{id}/release", Only(&[Caller])),
    ("/v1/reservations/{id}/renew", Only(&[Caller])),
    ("/v1/reservations/{id}/correct", Only(&[Caller])),
    ("/v1/usage", Only(&[Caller])),
    ("/v1/chat/completions", Only(&[Caller])),
    ("/v1/messages", Only(&[Caller])),
    ("/v1/messages/count_tokens", Only(&[Caller])),
];

/// Who may make a call, with its full name as the table has it. `path`: for example `/holdfast.v1.Plans/Get`. `None`: the table does
/// not have the call.
pub fn of_rpc(path: &str) -> Option<(&'static str, &'static str, May)> {
    let (asked_service, asked_call) = path.strip_prefix('/')?.split_once('/')?;
    let (service, calls) = RPCS.iter().find(|(service, _)| *service == asked_service)?;
    let (call, may) = calls.iter().find(|(call, _)| *call == asked_call)?;
    Some((service, call, *may))
}

/// Who may use a route of a node's HTTP port. `None`: the table does not have the path.
pub fn of_node_route(path: &str) -> Option<May> {
    of_route(NODE_ROUTES, path)
}

/// Who may use a route of a gateway. `None`: the table does not have the path. `path` may also be a template of the OpenAPI document.
pub fn of_gateway_route(path: &str) -> Option<May> {
    of_route(GATEWAY_ROUTES, path)
}

fn of_route(routes: &[(&str, May)], path: &str) -> Option<May> {
    routes.iter().find(|(template, _)| fits(template, path)).map(|(_, may)| *may)
}

/// Whether a path is one of a template such as `/api/quota/{tenant}`.
fn fits(template: &str, path: &str) -> bool {
    let (mut wanted, mut found) = (template.split('/'), path.split('/'));
    loop {
        match (wanted.next(), found.next()) {
            (None, None) => return true,
            (Some(wanted), Some(found)) if wanted == found || wanted.starts_with('{') => {}
            _ => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn roles_include_those_below_them() {
        let included = |role: Role| {
            let all = [Caller, Gateway, Observer, Operator, Admin, Node];
            all.into_iter().filter(|other| role.includes(*other)).collect::<Vec<_>>()
        };
        assert_eq!(included(Caller), [Caller]);
        assert_eq!(included(Gateway), [Caller, Gateway]);
        assert_eq!(included(Observer), [Observer]);
        assert_eq!(included(Operator), [Caller, Gateway, Observer, Operator]);
        assert_eq!(included(Admin), [Caller, Gateway, Observer, Operator, Admin]);
        assert_eq!(included(Node), [Node]);
    }

    #[test]
    fn calls_and_routes_are_found_by_their_path() {
        let (service, call, may) = of_rpc("/holdfast.v1.Plans/Publish").unwrap();
        assert_eq!((service, call, may.to_string().as_str()), ("holdfast.v1.Plans", "Publish", "operator"));
        assert!(may.admits(Admin) && may.admits(Operator) && !may.admits(Observer) && !may.admits(Gateway));
        // The page /usage says why it has no figures yet.
        assert!(of_rpc("/holdfast.v1.Upgrades/Status").is_some_and(|(_, _, may)| may.admits(Gateway)));
        for unknown in ["", "/", "holdfast.v1.Plans/Publish", "/holdfast.v1.Plans/Nothing", "/a/b"] {
            assert_eq!(of_rpc(unknown), None, "{unknown}");
        }
        assert_eq!(of_gateway_route("/api/quota/acme"), Some(Only(&[Caller, Observer])));
        assert_eq!(of_gateway_route("/api/quota/acme/more"), None);
        assert_eq!((of_node_route("/"), of_node_route("/livez")), (Some(Only(&[Observer])), Some(Everybody)));
        assert_eq!(of_node_route("/livez/"), None);
    }
}
