//! The contents of the commands that change the book, and the header of the log entry that carries them. `apply/mod.rs`
//! lists all commands and says what each does.

use std::sync::Arc;

use sha2::{Digest, Sha256};

// `Command`, and the commands that are declared beside what they do.
pub use crate::apply::*;
use crate::capacity::ReserveOptions;
use crate::credential::{Credential, KeyOptions};
use crate::ids::{
    ActorName, CredentialId, IdempotencyKey, LimitId, ModelName, OperationId, RegionName, ReservationId,
    RouteName, TenantId, UserId,
};
use crate::labels::{Labels, SentLabels};
use crate::plan::OtherNames;
use crate::plan::{Calendar, Override, Plan, TenantRecord};
use crate::record::FreezeScope;
use crate::unit::{Amounts, Unit};
use crate::usage::Details;
use crate::webhook::Webhook;

/// The header of a log entry: its position in the log and its time stamp. `apply` depends on this, the book and the
/// command, and on nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryHeader {
    /// Raft log index.
    pub index: u64,
    /// Raft term of the leader that wrote it.
    pub term: u64,
    /// The leader's stamp, ms since the Unix epoch. The book's clock is max(previous, stamp).
    pub stamp_ms: u64,
    /// Bounds of epochs that the leader computed, because those in the book run out soon.
    pub epoch_bounds: Vec<EpochBounds>,
    /// The rules version of a new book: the newest that all members support. A book with a command in it ignores this.
    pub rules_version: Option<u32>,
}

/// Consecutive bounds of one calendar: epoch i is `[bounds_ms[i], bounds_ms[i+1])`.
/// Computed by the leader, since time zone data differs between machines; `apply` checks order only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochBounds {
    /// The calendar.
    pub calendar: Arc<Calendar>,
    /// At least two instants, strictly increasing. The first instant is the start of an epoch whose end the book already knows,
    /// or the start of the calendar's first epoch.
    pub bounds_ms: Vec<u64>,
}

impl Command {
    /// The command with its sender, if the sender makes a difference to it.
    #[inline]
    #[must_use]
    pub fn sent_by(mut self, sender: Option<&Sender>) -> Command {
        self.set_sender(sender);
        self
    }

    /// [`Command::sent_by`] in place. A command is large, so each move costs time.
    #[inline]
    pub fn set_sender(&mut self, sender: Option<&Sender>) {
        let tenant = if let Some(Sender::Caller(tenant)) = sender { Some(tenant) } else { None };
        match self {
            Command::Reserve(reserve) => reserve.by_gateway = sender == Some(&Sender::Gateway),
            Command::Report(report) => report.by = sender.filter(|_| tenant.is_none()).cloned(),
            Command::Start(Start { caller, .. })
            | Command::Settle(Settle { caller, .. })
            | Command::Release(Release { caller, .. })
            | Command::Correct(Correct { caller, .. })
            | Command::Renew(Renew { caller, .. })
            | Command::LowerHold(LowerHold { caller, .. })
            | Command::ReportUnknown(ReportUnknown { caller, .. }) => *caller = tenant.cloned(),
            _ => {}
        }
    }

    /// What [`Command::sent_by`] has kept of the sender.
    #[inline]
    pub fn sender(&self) -> Option<Sender> {
        match self {
            Command::Reserve(reserve) => reserve.by_gateway.then_some(Sender::Gateway),
            Command::Report(report) => report.by.clone(),
            _ => self.caller().cloned().map(Sender::Caller),
        }
    }

    /// The tenant of the caller that changes an existing reservation. `None` for gateways and operators.
    #[inline]
    pub fn caller(&self) -> Option<&TenantId> {
        match self {
            Command::Start(Start { caller, .. })
            | Command::Settle(Settle { caller, .. })
            | Command::Release(Release { caller, .. })
            | Command::Correct(Correct { caller, .. })
            | Command::Renew(Renew { caller, .. })
            | Command::LowerHold(LowerHold { caller, .. })
            | Command::ReportUnknown(ReportUnknown { caller, .. }) => caller.as_ref(),
            _ => None,
        }
    }

    /// The command with these labels in place of its own, if it has any.
    #[inline]
    #[must_use]
    pub fn with_labels(mut self, sent: SentLabels) -> Command {
        self.set_labels(sent);
        self
    }

    /// [`Command::with_labels`] in place.
    #[inline]
    pub fn set_labels(&mut self, sent: SentLabels) {
        match self {
            Command::Reserve(reserve) => reserve.request.labels = sent,
            Command::Report(report) => report.request.labels = sent,
            Command::Freeze(Freeze { labels, .. }) | Command::Unfreeze(Unfreeze { labels, .. }) => {
                *labels = sent.all()
            }
            Command::Adjust(adjust) => adjust.labels = sent.all(),
            _ => {}
        }
    }

    /// The labels that the command names, without those of a credential.
    #[inline]
    pub fn labels(&self) -> &Labels {
        match self {
            Command::Freeze(Freeze { labels, .. }) | Command::Unfreeze(Unfreeze { labels, .. }) => labels,
            Command::Adjust(adjust) => &adjust.labels,
            _ => &self.request_labels().named,
        }
    }

    /// The labels of a reserve or a report.
    #[inline]
    pub fn request_labels(&self) -> &SentLabels {
        self.request().map_or(SentLabels::none(), |request| &request.labels)
    }

    /// The command with these other names of its model in place of its own, if it has any.
    #[must_use]
    pub fn with_other_names(mut self, other_names: OtherNames) -> Command {
        self.set_other_names(other_names);
        self
    }

    /// [`Command::with_other_names`] in place.
    #[inline]
    pub fn set_other_names(&mut self, other_names: OtherNames) {
        match self {
            Command::Reserve(reserve) => reserve.request.other_names = other_names,
            Command::Report(report) => report.request.other_names = other_names,
            Command::IssueShard(issue) => issue.other_names = other_names,
            _ => {}
        }
    }

    /// The other names of the model of a reserve, a report or a shard.
    #[inline]
    pub fn other_names(&self) -> &OtherNames {
        match self {
            Command::IssueShard(issue) => &issue.other_names,
            _ => self.request().map_or(OtherNames::none(), |request| &request.other_names),
        }
    }

    /// The options of a reserve.
    #[inline]
    pub fn options(&self) -> &ReserveOptions {
        if let Command::Reserve(reserve) = self { reserve.options() } else { ReserveOptions::none() }
    }

    /// What the rates hold for a reserve, or book for a settlement.
    #[inline]
    pub fn rate_tokens(&self) -> Option<u64> {
        if let Command::Settle(settle) = self { settle.rate_tokens } else { self.options().rate_tokens }
    }

    /// The details of a settlement, a correction or a report.
    #[inline]
    pub fn details(&self) -> &Details {
        match self {
            Command::Settle(Settle { details, .. }) | Command::Correct(Correct { details, .. }) => details,
            Command::Report(report) => &report.details,
            _ => const { &Details::NONE },
        }
    }

    /// Replaces the [details](Command::details), if the command has any.
    pub fn set_details(&mut self, new: Details) {
        match self {
            Command::Settle(Settle { details, .. }) | Command::Correct(Correct { details, .. }) => {
                *details = new
            }
            Command::Report(report) => report.details = new,
            _ => {}
        }
    }

    /// The request of a reserve or a report.
    #[inline]
    pub fn request(&self) -> Option<&Request> {
        match self {
            Command::Reserve(reserve) => Some(&reserve.request),
            Command::Report(report) => Some(&report.request),
            _ => None,
        }
    }
}

/// Who sends a command on a reservation. Commands without a sender are an operator's, or a gateway's on its own reservations.
///
/// The node decides who the sender is, and puts it into the command with [`Command::sent_by`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sender {
    /// A gateway, for a request that it runs or measures itself. No caller can change such a reservation.
    Gateway,
    /// A caller of this tenant, directly or through a gateway's JSON API.
    Caller(TenantId),
    /// An operator who reports usage. Since rules version 11, such a report neither freezes nor is disputed.
    Operator(ActorName),
}

/// What a reservation is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Who pays.
    pub tenant: TenantId,
    /// The user within the tenant; limits of the user level apply only with one.
    pub user: Option<UserId>,
    /// What the request does.
    pub route: RouteName,
    /// The model it names.
    pub model: Option<ModelName>,
    /// The other names of that model. A route, a limit or a freeze matches if it fits any name.
    pub other_names: OtherNames,
    /// Where it is served.
    pub region: Option<RegionName>,
    /// The labels of the caller, and those of its credential.
    pub labels: SentLabels,
    /// How much per unit. `requests` and `slots` default to 1.
    pub amounts: Amounts,
    /// The smallest acceptable amount of each unit that may be granted in part. A unit that is absent is granted in full or not
    /// at all.
    pub minimum: Amounts,
    /// Hold TTL, ms; `None`: the route's.
    pub hold_ttl_ms: Option<u64>,
}

impl Request {
    /// The same request with other amounts.
    #[must_use]
    pub fn with_amounts(self, amounts: Amounts) -> Request {
        Request { amounts, ..self }
    }

    /// The counted name of its model, and then the others.
    pub fn model_names(&self) -> impl Iterator<Item = &ModelName> + Clone {
        self.other_names.all_names(self.model.as_ref())
    }

    /// The amounts with the defaults of `requests` and `slots` filled in.
    pub fn amounts_asked(&self) -> Amounts {
        let mut amounts = self.amounts;
        for unit in [Unit::Requests, Unit::Slots] {
            if amounts.get(unit).is_none() {
                amounts.set(unit, Some(1));
            }
        }
        amounts
    }

    /// The amounts that must fit: per unit the minimum if there is one, else the requested amount.
    pub fn amounts_least(&self) -> Amounts {
        let mut amounts = self.amounts_asked();
        for (unit, least) in self.minimum.iter() {
            amounts.set(unit, Some(least));
        }
        amounts
    }

    /// SHA-256 over the canonical request: its names, amounts, minimum and hold TTL, each with its length or presence, so that
    /// different requests have different bytes. Defaults are filled in first. So leaving out `requests` equals asking for 1, and
    /// a minimum of the full amount equals no minimum.
    pub fn digest(&self) -> [u8; 32] {
        self.digest_as(b"holdfast.request.v1")
    }

    /// The digest that a receipt has. It also covers the labels that the caller names, but not those of its credential.
    pub fn digest_with_labels(&self) -> [u8; 32] {
        self.labels.named.digest_with(self.digest())
    }

    #[inline]
    fn digest_as(&self, kind: &[u8]) -> [u8; 32] {
        // Other names follow from the plan's prices, so they may change between two attempts. The labels are added by
        // `digest_with_labels`, because the log has this digest without them.
        let Request {
            tenant,
            user,
            route,
            model,
            region,
            amounts: _,
            minimum,
            hold_ttl_ms,
            other_names: _,
            labels: _,
        } = self;
        let mut hash = Sha256::new();
        hash.update(kind);

        // Each name and each number begins with one byte: 0 if it is absent, 1 if its value follows.
        let names = [
            Some(tenant.as_str()),
            user.as_ref().map(UserId::as_str),
            Some(route.as_str()),
            model.as_ref().map(ModelName::as_str),
            region.as_ref().map(RegionName::as_str),
        ];
        for name in names {
            match name {
                None => hash.update([0]),
                Some(text) => {
                    hash.update([1]);
                    hash.update((text.len() as u64).to_le_bytes());
                    hash.update(text.as_bytes());
                }
            }
        }
        let amounts = self.amounts_asked();
        let mut put_number = |amount: Option<u64>| match amount {
            None => hash.update([0]),
            Some(amount) => {
                hash.update([1]);
                hash.update(amount.to_le_bytes());
            }
        };
        for unit in &Unit::ALL {
            put_number(amounts.get(*unit));
        }
        put_number(*hold_ttl_ms);
        if self.amounts_least() != amounts {
            // Written last, and only if there is a minimum below the requested amount, so that other requests keep
            // their digest. The bytes before it have a known end.
            let lower_minimum =
                |unit: &Unit| minimum.get(*unit).filter(|least| amounts.get(*unit) != Some(*least));
            for unit in &Unit::ALL {
                put_number(lower_minimum(unit));
            }
        }

        hash.finalize().into()
    }
}

/// See [`Command::Reserve`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reserve {
    /// The reservation id that the caller chose.
    pub id: ReservationId,
    /// 1 for the first attempt, and 1 more after each attempt that may have had an effect. Only attempt 1 may be refused
    /// without a log entry.
    pub attempt: u32,
    /// What it is for.
    pub request: Request,
    /// [`Request::digest`], computed where the request enters the cluster.
    pub request_digest: [u8; 32],
    /// The tenant's own name for the reservation. While the first reservation with this key is remembered, a repeated request
    /// gets its receipt. Not part of the request.
    pub key: Option<IdempotencyKey>,
    /// `None` for most reserves.
    pub options: Option<Arc<ReserveOptions>>,
    /// Whether its [sender](Sender) is a gateway that runs the request itself.
    pub by_gateway: bool,
}

impl Reserve {
    /// A caller's first attempt, without a key or options.
    pub fn new(id: ReservationId, request_digest: [u8; 32], request: Request) -> Self {
        Reserve { id, attempt: 1, request, request_digest, key: None, options: None, by_gateway: false }
    }

    /// Its options, or the default ones.
    #[inline]
    pub fn options(&self) -> &ReserveOptions {
        self.options.as_deref().unwrap_or(ReserveOptions::none())
    }
}

/// See [`Command::Report`]. The book remembers it as a settled reservation that held nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The id that the sender chose. It must be as fresh as that of a reservation.
    pub id: ReservationId,
    /// Who used what. Its `amounts` are the usage; `requests` defaults to 1. `slots`, minimum and hold TTL have no effect.
    pub request: Request,
    /// As in [`Reserve`]: while the first report with this key is remembered, the same report under another id gets its receipt.
    pub key: Option<IdempotencyKey>,
    /// What the sender knows of the request, for the row of the usage record.
    pub details: Details,
    /// A gateway or an operator. `None`: a caller.
    pub by: Option<Sender>,
}

/// This prefix and a reservation's id form the idempotency key of the report that books its late usage.
const LATE_KEY_PREFIX: &str = "late.";

impl Report {
    /// A caller's report, without a key or details.
    pub fn new(id: ReservationId, request: Request) -> Self {
        Report { id, request, key: None, details: Details::NONE, by: None }
    }

    /// The key of the report that books what the end of a reservation has not booked. All gateways derive the same one.
    pub fn late_key(id: ReservationId) -> Option<IdempotencyKey> {
        format!("{LATE_KEY_PREFIX}{id}").parse().ok()
    }

    /// The id that the report with a reservation's late key is booked under, so that a refund finds both. It is a hash: nobody
    /// can choose a reservation's id so that its refund also covers another request.
    pub fn late_id(id: ReservationId) -> ReservationId {
        let hash: [u8; 32] =
            Sha256::new().chain_update(LATE_KEY_PREFIX).chain_update(id.text()).finalize().into();
        ReservationId::from_parts(id.time_ms(), hash.first_chunk().copied().map_or(0, u128::from_be_bytes))
    }

    /// The reservation whose late key this is.
    pub fn read_late_key(key: &IdempotencyKey) -> Option<ReservationId> {
        key.as_str().strip_prefix(LATE_KEY_PREFIX)?.parse().ok()
    }

    /// The usage that is booked: the units of which something was used.
    pub fn used(&self) -> Amounts {
        let mut used = self.request.amounts_asked();
        for unit in Unit::ALL {
            used.set(unit, used.get(unit).filter(|amount| *amount > 0 && unit != Unit::Slots));
        }
        used
    }

    /// SHA-256 over the canonical report. It differs from the digest of every request for a reservation.
    pub fn digest(&self) -> [u8; 32] {
        let used = self.used();
        let amounts = used.with(Unit::Requests, used.get(Unit::Requests).unwrap_or(0));
        let request = Request { amounts, minimum: Amounts::NONE, hold_ttl_ms: None, ..self.request.clone() };
        request.digest_as(b"holdfast.report.v1")
    }
}

/// See [`Command::Start`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Start {
    /// The reservation.
    pub id: ReservationId,
    /// The operation to bind.
    pub operation: OperationId,
    /// See [`Command::caller`].
    pub caller: Option<TenantId>,
}

impl Start {
    /// The command of a gateway or an operator.
    pub fn new(id: ReservationId, operation: OperationId) -> Self {
        Start { id, operation, caller: None }
    }
}

/// See [`Command::Settle`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settle {
    /// The reservation.
    pub id: ReservationId,
    /// The operation that was bound at start.
    pub operation: OperationId,
    /// What it used, per unit. If a held unit is absent here, `requests` settles at the held amount and other units at 0. In an
    /// estimate, all absent units settle at the held amount. `slots` always settle with 0 spent.
    pub actual: Amounts,
    /// True: the execution ended without a report of its usage, so `actual` is an estimate. It may be corrected once.
    pub estimated: bool,
    /// Only for a gateway. What the rates book in place of the tokens. Only the first settlement counts, so a repeat may lack it.
    pub rate_tokens: Option<u64>,
    /// What the sender knows of the request, for the row of the usage record.
    pub details: Details,
    /// See [`Command::caller`].
    pub caller: Option<TenantId>,
}

impl Settle {
    /// An exact settlement, without details.
    pub fn new(id: ReservationId, operation: OperationId, actual: Amounts) -> Self {
        Settle {
            id,
            operation,
            actual,
            estimated: false,
            rate_tokens: None,
            details: Details::NONE,
            caller: None,
        }
    }
}

/// See [`Command::Correct`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Correct {
    /// The reservation.
    pub id: ReservationId,
    /// The operation that was bound at start.
    pub operation: OperationId,
    /// What it really used, per unit. A unit that is absent stays as it was estimated.
    pub actual: Amounts,
    /// What the sender knows of the request, for the row of the usage record.
    pub details: Details,
    /// See [`Command::caller`].
    pub caller: Option<TenantId>,
}

impl Correct {
    /// A correction without details.
    pub fn new(id: ReservationId, operation: OperationId, actual: Amounts) -> Self {
        Correct { id, operation, actual, details: Details::NONE, caller: None }
    }
}

/// See [`Command::Release`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release {
    /// The reservation.
    pub id: ReservationId,
    /// See [`Command::caller`].
    pub caller: Option<TenantId>,
}

impl Release {
    /// The command of a gateway or an operator.
    pub fn new(id: ReservationId) -> Self {
        Release { id, caller: None }
    }
}

/// See [`Command::Renew`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Renew {
    /// The reservation.
    pub id: ReservationId,
    /// The time from now on, ms; at least 1 and at most the route's maximum. It never shortens the current time.
    pub extend_ms: u64,
    /// See [`Command::caller`].
    pub caller: Option<TenantId>,
}

impl Renew {
    /// The command of a gateway or an operator.
    pub fn new(id: ReservationId, extend_ms: u64) -> Self {
        Renew { id, extend_ms, caller: None }
    }
}

/// See [`Command::ReportUnknown`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportUnknown {
    /// The reservation.
    pub id: ReservationId,
    /// The operation that was bound at start.
    pub operation: OperationId,
    /// See [`Command::caller`].
    pub caller: Option<TenantId>,
}

impl ReportUnknown {
    /// The command of a gateway or an operator.
    pub fn new(id: ReservationId, operation: OperationId) -> Self {
        ReportUnknown { id, operation, caller: None }
    }
}

/// See [`Command::UnreadablePlan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadablePlan {
    /// As in [`PublishPlan`].
    pub expected_generation: Option<u64>,
    /// As in [`PublishPlan`].
    pub force: bool,
    /// The document that cannot be read.
    pub document: Arc<str>,
    /// As in [`PublishPlan`].
    pub actor: ActorName,
    /// What is wrong with it.
    pub problem: String,
}

/// See [`Command::ResolveUnknown`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResolveUnknown {
    /// The reservation.
    pub id: ReservationId,
    /// The actual usage of each held unit. If `requests` is missing, the held amount counts as used. `slots` always end with 0
    /// spent. Any other missing unit is an error, because that unit may have been used.
    pub actual: Amounts,
    /// The operator who reports the usage.
    pub actor: ActorName,
    /// The reason that the operator gave.
    pub reason: String,
}

/// See [`Command::PublishPlan`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublishPlan {
    /// The generation that the publisher saw. The publish is refused if another one is active. `None`: any.
    pub expected_generation: Option<u64>,
    /// Publish even if that destroys what is held on limits or owed to them ([`crate::Book::losses`]).
    pub force: bool,
    /// The document, kept word for word so that `plan get` returns what was published.
    pub document: Arc<str>,
    /// The parsed document. It is parsed where it enters the cluster, and again by each replica.
    pub plan: Arc<Plan>,
    /// Who published it.
    pub actor: ActorName,
}

/// See [`Command::RollBack`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RollBack {
    /// The generation to go back to. Its plan becomes that of a new generation.
    pub to: u64,
    /// The generation that the caller saw; `None`: any.
    pub expected_generation: Option<u64>,
    /// Who rolls back.
    pub actor: ActorName,
}

/// See [`Command::SetTenant`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetTenant {
    /// The tenant.
    pub tenant: TenantId,
    /// Its whole record; `None` removes it, so that the plan's own record or the defaults apply.
    pub record: Option<Arc<TenantRecord>>,
    /// The generation that the caller saw; `None`: any.
    pub expected_generation: Option<u64>,
    /// Who set it.
    pub actor: ActorName,
}

/// See [`Command::Freeze`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// What is frozen, on a route of the active plan.
    pub scope: FreezeScope,
    /// Who froze it.
    pub actor: ActorName,
    /// Why.
    pub reason: String,
    /// The label of the requests that it stops. Empty: all.
    pub labels: Labels,
}

/// See [`Command::Unfreeze`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfreeze {
    /// The exact scope of the freeze.
    pub scope: FreezeScope,
    /// Who lifted it.
    pub actor: ActorName,
    /// Why.
    pub reason: String,
    /// The label of the freeze.
    pub labels: Labels,
}

/// See [`Command::SetWebhook`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetWebhook {
    /// The tenant, or [`TenantId::platform`].
    pub tenant: TenantId,
    /// Where its events go; `None` removes the webhook.
    pub webhook: Option<Webhook>,
    /// Who asked for it.
    pub actor: ActorName,
}

/// See [`Command::AdvanceWebhook`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvanceWebhook {
    /// The tenant, or [`TenantId::platform`].
    pub tenant: TenantId,
    /// The number of the last event that was sent or need not be sent.
    pub cursor: u64,
}

/// See [`Command::SetCredential`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetCredential {
    /// Its name.
    pub id: CredentialId,
    /// The new content. It replaces the whole credential.
    pub credential: Credential,
    /// Who asked for it.
    pub actor: ActorName,
}

/// See [`Command::SetKey`]. All of it is set, or nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetKey {
    /// The credential, which must be a tenant's.
    pub set: SetCredential,
    /// They replace the options that the key has.
    pub options: KeyOptions,
    /// Amounts for this key, on limits that are keyed by [`KEY`](crate::labels::KEY). Other amounts of the key stay.
    pub amounts: Vec<(LimitId, Override)>,
}

/// See [`Command::RemoveCredential`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoveCredential {
    /// Its name.
    pub id: CredentialId,
    /// Who asked for it.
    pub actor: ActorName,
}
