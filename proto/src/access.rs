//! Who may call what: the roles, and the table of the roles that each call and each route needs.
//!
//! People who sign in by SSO can have two rights besides a role: that of a tenant member, who acts for themselves, and
//! that of a lead. A person's *reach* is what they may see or change. The nodes of the cluster have the role `Node`.
//!
//! Nodes and gateways check the table before they serve a call. Tests compare it with the definitions of all services and with the
//! gateway's OpenAPI document. docs/operate/access.md explains the roles.

use std::fmt;
use std::sync::LazyLock;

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

/// What a caller has proved: a role, and what a token of the identity provider says about a person.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// The role of its credential. `None`: a person who is only a member or a lead.
    pub role: Option<Role>,
    /// Whether it is a person who belongs to a tenant.
    pub is_member: bool,
    /// Whether it is a person who leads a tenant or a group.
    pub is_lead: bool,
    /// Whether it is a tenant's key that makes child keys.
    pub is_parent: bool,
}

impl Rights {
    /// The name of the highest of these rights, for messages.
    pub fn as_str(self) -> &'static str {
        match self.role {
            Some(role) => role.as_str(),
            None if self.is_lead => "lead",
            None => "member",
        }
    }
}

impl From<Role> for Rights {
    fn from(role: Role) -> Self {
        Rights { role: Some(role), ..Rights::default() }
    }
}

/// A row of the table: who may use a call or a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The roles. A member counts as a caller.
    pub may: May,
    /// Whether members may use it too, for themselves.
    pub members: bool,
    /// Whether leads may use it too, within their reach.
    pub leads: bool,
    /// Whether keys that make child keys may use it too, for their children.
    pub parents: bool,
}

const EVERYBODY: Rule = Rule { may: Everybody, members: true, leads: true, parents: true };

/// The rule for these roles, and those that include one of them.
pub const fn only(roles: &'static [Role]) -> Rule {
    Rule { may: Only(roles), members: false, leads: false, parents: false }
}

impl Rule {
    const fn or_leads(self) -> Rule {
        Rule { leads: true, ..self }
    }

    /// Leads may do all that members may.
    const fn or_members(self) -> Rule {
        Rule { members: true, leads: true, ..self }
    }

    const fn or_parents(self) -> Rule {
        Rule { parents: true, ..self }
    }

    /// Whether a caller with these rights may use it. The node then limits members and leads to their reach.
    pub fn admits(self, rights: Rights) -> bool {
        rights.role.is_some_and(|role| self.may.admits(role))
            || rights.is_member && (self.members || self.may.admits(Caller))
            || rights.is_lead && self.leads
            || rights.is_parent && self.parents
    }
}

/// Its roles as text, for example `operator or lead`.
impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.may, self.members, self.leads) {
            (Only(_), true, _) => write!(f, "{} or lead or member", self.may),
            (Only(_), false, true) => write!(f, "{} or lead", self.may),
            _ => self.may.fmt(f),
        }
    }
}

/// The gRPC metadata key with which a call asks for all access checks, even if the node allows open access.
pub const STRICT_METADATA: &str = "holdfast-strict";

/// Everybody with a credential, but no other node.
const ANYBODY: Rule = only(&[Caller, Observer]).or_members();

/// Each service with its calls. `node/src/api/access/commands.rs` limits some of them further: an operator cannot change credentials
/// of admins, for example, and a caller only sees its tenant.
const RPCS: &[(&str, &[(&str, Rule)])] = &[
    (
        "holdfast.v1.Ledger",
        &[
            ("Reserve", only(&[Caller])),
            ("Start", only(&[Caller])),
            ("Settle", only(&[Caller])),
            ("Correct", only(&[Caller])),
            ("Renew", only(&[Caller])),
            ("Release", only(&[Caller])),
            ("ReportUnknown", only(&[Caller])),
            ("Report", only(&[Caller])),
            ("LowerHold", only(&[Caller])),
            ("GetReservation", only(&[Caller, Observer]).or_members()),
            ("Batch", only(&[Caller])),
        ],
    ),
    ("holdfast.v1.FastLedger", &[("Commands", only(&[Caller]))]),
    (
        "holdfast.v1.Quotas",
        &[
            ("GetQuota", only(&[Caller, Observer]).or_members()),
            ("ListStatements", only(&[Gateway, Observer]).or_members()),
            ("ListStatementsPage", only(&[Gateway, Observer]).or_members()),
            ("WatchEvents", only(&[Gateway, Observer]).or_leads()),
        ],
    ),
    (
        "holdfast.v1.Plans",
        &[
            ("Publish", only(&[Operator])),
            ("Get", only(&[Gateway, Observer])),
            ("List", only(&[Gateway, Observer])),
            ("Diff", only(&[Gateway, Observer])),
            ("Rollback", only(&[Operator])),
            ("Status", only(&[Gateway, Observer])),
            ("SetTenant", only(&[Operator])),
            ("GetTenant", only(&[Gateway, Observer]).or_leads()),
            ("ListTenants", only(&[Gateway, Observer]).or_leads()),
            ("SetWebhook", only(&[Operator])),
            ("TestWebhook", only(&[Operator])),
            // The address of a webhook can be a secret.
            ("ListWebhooks", only(&[Operator])),
            ("SetCredential", only(&[Operator]).or_members()),
            ("SetKey", only(&[Operator]).or_members()),
            ("RemoveCredential", only(&[Operator]).or_members().or_parents()),
            ("SetKeyExpiry", only(&[Operator]).or_members()),
            // The ledger refuses a key that makes no keys.
            ("SetChildKey", only(&[Caller])),
            ("GetCredential", only(&[Observer]).or_members().or_parents()),
            ("ListCredentials", only(&[Observer]).or_members().or_parents()),
            ("FindCredential", only(&[Gateway])),
        ],
    ),
    (
        "holdfast.v1.Limits",
        &[
            ("SetAmount", only(&[Operator]).or_leads()),
            ("ListAmounts", only(&[Gateway, Observer]).or_leads()),
            ("PreviewChange", only(&[Observer]).or_leads()),
            ("SetTenantLabels", only(&[Operator])),
            ("ListTenantLabels", only(&[Gateway, Observer]).or_leads()),
            // Members and leads do not get the figures of limits that they share with others.
            ("Explain", only(&[Caller, Observer]).or_members()),
        ],
    ),
    (
        "holdfast.v1.Operations",
        &[
            ("Audit", only(&[Observer])),
            ("Freeze", only(&[Operator]).or_leads()),
            ("Unfreeze", only(&[Operator]).or_leads()),
            ("ListUnknown", only(&[Observer]).or_leads()),
            ("ResolveUnknown", only(&[Operator])),
            ("ListOpen", only(&[Observer]).or_leads()),
            ("ListDisputes", only(&[Observer])),
            ("ResolveDispute", only(&[Operator])),
            // Gateways may only charge usage that was reported to them.
            ("Adjust", only(&[Gateway]).or_leads()),
        ],
    ),
    (
        "holdfast.v1.Members",
        &[
            ("Status", only(&[Gateway, Observer, Node])),
            // Clients use this call to find the leader.
            ("List", only(&[Caller, Observer, Node]).or_members()),
            ("TransferLeader", only(&[Admin])),
            ("Add", only(&[Admin])),
            ("Promote", only(&[Admin])),
            ("Remove", only(&[Admin])),
            ("Replace", only(&[Admin])),
        ],
    ),
    ("holdfast.v1.Tunnel", &[("Open", only(&[Gateway, Observer]))]),
    ("holdfast.v1.Clocks", &[("Accept", only(&[Admin]))]),
    (
        "holdfast.v1.Upgrades",
        &[
            // Members and leads get only the active rules version.
            ("Status", only(&[Gateway, Observer, Node]).or_members()),
            ("Finish", only(&[Admin])),
        ],
    ),
    (
        "holdfast.v1.Emergency",
        &[
            ("RegisterGateway", only(&[Gateway])),
            ("IssueShards", only(&[Gateway])),
            ("CloseShard", only(&[Gateway])),
            ("IssueBudget", only(&[Operator])),
            ("ListShards", only(&[Gateway, Observer])),
            ("ListShardKeys", only(&[Gateway, Observer])),
            ("RemoveShardKey", only(&[Operator])),
        ],
    ),
    ("holdfast.v1.Backups", &[("Save", only(&[Admin])), ("ReadPoint", only(&[Admin, Node]))]),
    (
        "holdfast.v1.Usage",
        &[
            ("ListTop", only(&[Gateway, Observer]).or_leads()),
            ("ReportTraffic", only(&[Gateway])),
            ("ListTraffic", only(&[Gateway, Observer])),
        ],
    ),
    (
        "holdfast.v1.UsageRecord",
        &[
            ("Status", only(&[Gateway, Observer])),
            // A caller gets only its own rows.
            ("List", ANYBODY),
            ("Watch", ANYBODY),
            ("Report", ANYBODY),
            ("Activity", ANYBODY),
            ("Verify", only(&[Observer])),
            ("AddRuns", only(&[Gateway])),
            ("Reverse", only(&[Operator])),
            ("AcceptGaps", only(&[Admin])),
        ],
    ),
    (
        "holdfast.v1.Registry",
        &[("Write", only(&[Gateway])), ("Get", only(&[Gateway])), ("List", only(&[Gateway]))],
    ),
    (
        "holdfast.v1.People",
        &[
            ("SignIn", only(&[Gateway])),
            ("SignOut", only(&[Gateway])),
            ("Find", only(&[Gateway])),
            ("List", only(&[Observer]).or_members()),
            ("Get", only(&[Observer])),
            ("Stop", only(&[Operator])),
        ],
    ),
    (
        "holdfast.v1.Search",
        &[
            ("Tenants", only(&[Observer]).or_leads()),
            ("Keys", only(&[Observer]).or_members().or_parents()),
            ("Balances", only(&[Observer]).or_leads()),
            ("Freezes", only(&[Gateway, Observer]).or_leads()),
            ("LastAudit", only(&[Observer])),
            ("UnitName", ANYBODY),
            ("Rates", ANYBODY),
            ("Twins", only(&[Observer]).or_members()),
        ],
    ),
    ("holdfast.v1.History", &[("Read", only(&[Observer]))]),
    (
        // On the port that the nodes use to call each other.
        "holdfast.v1.Raft",
        &[
            ("StreamAppend", only(&[Node])),
            ("Heartbeat", only(&[Node])),
            ("Vote", only(&[Node])),
            ("PreVote", only(&[Node])),
            ("TransferLeadership", only(&[Node])),
            ("InstallSnapshot", only(&[Node])),
            ("Identify", only(&[Node])),
            ("CopyRows", only(&[Node])),
        ],
    ),
    ("grpc.health.v1.Health", &[("Check", EVERYBODY), ("Watch", EVERYBODY)]),
    ("grpc.reflection.v1.ServerReflection", &[("ServerReflectionInfo", ANYBODY)]),
    ("grpc.reflection.v1alpha.ServerReflection", &[("ServerReflectionInfo", ANYBODY)]),
    // On a gateway's port for Envoy.
    ("envoy.service.ratelimit.v3.RateLimitService", &[("ShouldRateLimit", only(&[Gateway]))]),
];

/// The calls that an admin may make and an operator may not, as `SERVICE/CALL`.
pub fn calls_of_admins() -> Vec<String> {
    let all =
        RPCS.iter().flat_map(|(service, calls)| calls.iter().map(move |(call, rule)| (service, call, rule)));
    let of_admins = all.filter(|(_, _, rule)| rule.may.admits(Admin) && !rule.may.admits(Operator));
    of_admins.map(|(service, call, _)| format!("{service}/{call}")).collect()
}

/// The routes of a node's HTTP port.
const NODE_ROUTES: &[(&str, Rule)] = &[
    ("/livez", EVERYBODY),
    ("/readyz", EVERYBODY),
    ("/metrics", only(&[Observer])),
    ("/", only(&[Observer])),
];

/// The routes of a gateway. All others are forwarded, and take a caller. A route may begin with its methods, as in
/// `PUT DELETE /api/admin/keys/{name}`; `GET` covers `HEAD`. The first row that fits counts.
const GATEWAY_ROUTES: &[(&str, Rule)] = &[
    ("/livez", EVERYBODY),
    ("/readyz", EVERYBODY),
    ("/metrics", only(&[Observer])),
    ("/openapi.json", ANYBODY),
    ("/console/config", EVERYBODY),
    ("/console/sign-in", EVERYBODY),
    ("/console/callback", EVERYBODY),
    ("/console/session", EVERYBODY),
    ("/console/sign-out", EVERYBODY),
    ("/api/me", ANYBODY),
    ("GET /api/admin/quota", ANYBODY),
    ("GET /api/admin/balances", only(&[Observer]).or_leads()),
    ("POST /api/admin/explain", only(&[Observer]).or_members()),
    ("GET /api/admin/standing", ANYBODY),
    ("GET /api/admin/rates", ANYBODY),
    ("GET /api/admin/amounts", only(&[Observer]).or_leads()),
    ("PUT DELETE /api/admin/amounts", only(&[Operator]).or_leads()),
    ("POST /api/admin/amounts/preview", only(&[Operator]).or_leads()),
    ("POST /api/admin/adjustments", only(&[Operator]).or_leads()),
    ("POST /api/admin/adjustments/preview", only(&[Operator]).or_leads()),
    ("GET /api/admin/freezes", only(&[Observer]).or_leads()),
    ("POST /api/admin/freezes", only(&[Operator]).or_leads()),
    ("POST /api/admin/freezes/lift", only(&[Operator]).or_leads()),
    ("GET /api/admin/tenants", only(&[Observer]).or_leads()),
    ("GET /api/admin/tenants/{tenant}", only(&[Observer]).or_leads()),
    ("PUT DELETE /api/admin/tenants/{tenant}", only(&[Operator])),
    ("POST /api/admin/tenants/{tenant}/close", only(&[Operator])),
    ("POST /api/admin/tenants/{tenant}/reopen", only(&[Operator])),
    ("PUT /api/admin/tenants/{tenant}/tier", only(&[Operator])),
    ("PATCH /api/admin/tenants/{tenant}/labels", only(&[Operator])),
    ("PUT DELETE /api/admin/tenants/{tenant}/webhook", only(&[Operator])),
    ("GET /api/admin/webhooks", only(&[Operator])),
    ("GET PUT DELETE /api/admin/webhook", only(&[Operator])),
    ("POST /api/admin/webhook/test", only(&[Operator])),
    ("GET /api/admin/keys", only(&[Observer]).or_members().or_parents()),
    ("POST /api/admin/keys", only(&[Operator]).or_members().or_parents()),
    ("POST /api/admin/key-file/check", only(&[Operator])),
    ("GET /api/admin/keys/{id}", only(&[Observer]).or_members().or_parents()),
    ("DELETE /api/admin/keys/{id}", only(&[Operator]).or_members().or_parents()),
    ("POST /api/admin/keys/{id}/rotate", only(&[Operator]).or_members()),
    ("POST /api/admin/keys/{id}/expiry", only(&[Operator]).or_members()),
    ("GET /api/admin/people", only(&[Observer]).or_members()),
    ("GET /api/admin/people/{user}", only(&[Observer])),
    ("POST /api/admin/people/{user}/freeze", only(&[Operator])),
    ("POST /api/admin/people/{user}/unfreeze", only(&[Operator])),
    ("POST /api/admin/people/{user}/remove", only(&[Operator])),
    ("GET /api/admin/usage/report", ANYBODY),
    ("GET /api/admin/usage/activity", ANYBODY),
    ("GET /api/admin/usage/rows", ANYBODY),
    ("GET /api/admin/usage/requests/{id}", ANYBODY),
    ("GET /api/admin/usage/export", ANYBODY),
    ("GET /api/admin/errors/{id}", ANYBODY),
    ("GET /api/admin/events", only(&[Observer]).or_leads()),
    ("GET /api/admin/disputes", only(&[Observer])),
    ("POST /api/admin/disputes/{id}/confirm", only(&[Operator])),
    ("POST /api/admin/disputes/{id}/void", only(&[Operator])),
    ("GET POST /api/admin/usage/requests/{id}/reverse", only(&[Operator])),
    ("GET /api/admin/unknown", only(&[Observer]).or_leads()),
    ("POST /api/admin/unknown/{id}/resolve", only(&[Operator])),
    ("GET /api/admin/plan", only(&[Observer])),
    ("PUT /api/admin/plan", only(&[Operator])),
    ("POST /api/admin/plan/check", only(&[Observer])),
    ("POST /api/admin/plan/edit", only(&[Observer])),
    ("POST /api/admin/plan/diff", only(&[Observer])),
    ("POST /api/admin/plan/rollback", only(&[Operator])),
    ("GET /api/admin/plan/status", only(&[Observer])),
    ("GET /api/admin/plans", only(&[Observer])),
    ("GET /api/admin/plans/{generation}", only(&[Observer])),
    ("GET /api/admin/models", only(&[Observer])),
    ("GET /api/admin/upstreams", only(&[Observer])),
    ("POST /api/admin/upstreams/{upstream}/test", only(&[Operator])),
    ("GET /api/admin/cluster", only(&[Observer])),
    ("GET /api/admin/gateways", only(&[Observer])),
    ("GET /api/admin/shards", only(&[Observer])),
    ("POST /api/admin/audit", only(&[Observer])),
    ("/usage", only(&[Observer])),
    ("/api/usage", only(&[Observer])),
    ("/api/usage/rows", only(&[Caller, Observer])),
    ("/api/usage/report", only(&[Caller, Observer])),
    ("/api/quota/{tenant}", only(&[Caller, Observer])),
    ("/admin/quota/set", only(&[Operator])),
    ("/v1/reservations/calls", only(&[Caller])),
    ("/v1/reservations/{id}", only(&[Caller])),
    ("/v1/reservations/{id}/start", only(&[Caller])),
    ("/v1/reservations/{id}/settle", only(&[Caller])),
    ("/v1/reservations/{id}/release", only(&[Caller])),
    ("/v1/reservations/{id}/renew", only(&[Caller])),
    ("/v1/reservations/{id}/correct", only(&[Caller])),
    ("/v1/usage", only(&[Caller])),
    ("/v1/chat/completions", only(&[Caller])),
    ("/v1/messages", only(&[Caller])),
    ("/v1/messages/count_tokens", only(&[Caller])),
];

/// Who may make a call, with its full name as the table has it. `path`: for example `/holdfast.v1.Plans/Get`. `None`: the table does
/// not have the call.
pub fn rule_of_rpc(path: &str) -> Option<(&'static str, &'static str, Rule)> {
    let (asked_service, asked_call) = path.strip_prefix('/')?.split_once('/')?;
    let (service, calls) = RPCS.iter().find(|(service, _)| *service == asked_service)?;
    let (call, rule) = calls.iter().find(|(call, _)| *call == asked_call)?;
    Some((service, call, *rule))
}

/// As [`rule_of_rpc`], with the roles only.
pub fn of_rpc(path: &str) -> Option<(&'static str, &'static str, May)> {
    rule_of_rpc(path).map(|(service, call, rule)| (service, call, rule.may))
}

/// Who may use a route of a node's HTTP port. `None`: the table does not have the path.
pub fn of_node_route(path: &str) -> Option<May> {
    NODE_ROUTES.iter().find(|(template, _)| matches_template(template, path)).map(|(_, rule)| rule.may)
}

/// The rows for the routes of a gateway: methods (empty: all), the template of the path, and the rule.
pub fn gateway_routes() -> impl Iterator<Item = (&'static str, &'static str, Rule)> {
    // Each request to the gateway's own API searches these rows, so they are split only once.
    static ROWS: LazyLock<Vec<(&str, &str, Rule)>> = LazyLock::new(|| {
        let rows = GATEWAY_ROUTES.iter().map(|(route, rule)| {
            let (methods, template) = route.rsplit_once(' ').unwrap_or(("", route));
            (methods, template, *rule)
        });
        rows.collect()
    });
    ROWS.iter().copied()
}

/// Who may use a route of a gateway with a method such as `GET`. `None`: no row has both. `path` may also be a template of the
/// OpenAPI document.
pub fn rule_of_gateway_route(method: &str, path: &str) -> Option<Rule> {
    let method = if method == "HEAD" { "GET" } else { method };
    let takes = |methods: &str| methods.is_empty() || methods.split(' ').any(|known| known == method);
    gateway_routes()
        .find(|(methods, template, _)| matches_template(template, path) && takes(methods))
        .map(|(_, _, rule)| rule)
}

/// The roles of the first row with this path, whatever its methods are. `None`: the table does not have the path.
pub fn of_gateway_route(path: &str) -> Option<May> {
    gateway_routes().find(|(_, template, _)| matches_template(template, path)).map(|(_, _, rule)| rule.may)
}

/// Whether a path is one of a template such as `/api/quota/{tenant}`.
fn matches_template(template: &str, path: &str) -> bool {
    // Most templates differ from the path in their first bytes.
    let fixed_start = template.bytes().take_while(|byte| *byte != b'{');
    if fixed_start.zip(path.bytes()).any(|(wanted, found)| wanted != found) {
        return false;
    }
    let mut wanted = template.split('/');
    let mut found = path.split('/');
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
    fn members_and_leads_have_only_the_rows_that_name_them() {
        let member = Rights { is_member: true, ..Rights::default() };
        let lead = Rights { is_lead: true, ..Rights::default() };
        let admitted = |call: &str| {
            let (_, _, rule) = rule_of_rpc(&format!("/holdfast.v1.{call}")).unwrap();
            [Caller.into(), member, lead, Rights::default()].map(|rights| rule.admits(rights))
        };
        assert_eq!(admitted("Ledger/Reserve"), [true, true, false, false]);
        assert_eq!(admitted("Plans/SetKey"), [false, true, true, false]);
        assert_eq!(admitted("Limits/SetAmount"), [false, false, true, false]);
        assert_eq!(admitted("Plans/SetTenant"), [false; 4]);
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
