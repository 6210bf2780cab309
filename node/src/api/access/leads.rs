//! Checks a lead's changes of overrides, boosts and freezes. A lead may change these only for parts of its tenant, such
//! as one user or one key.
//!
//! A lead only divides what the tenant has. So a lead may change a limit only if a limit of the whole tenant counts the
//! same requests. Whatever the lead sets, the tenant's limit still applies.

use std::mem::discriminant;

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::limits::FREEZES_PER_TENANT_MAX;
use holdfast_ledger::plan::{LabelSource, Level, Limit, Match, Override, Rule};
use holdfast_ledger::query::QuerySubject;
use holdfast_ledger::record::{FreezeCause, FreezeKind, FreezeScope, Lane};
use holdfast_ledger::{Adjustment, Book, Labels, QuotaLine};
use holdfast_proto::figures::has_all;
use holdfast_proto::{Failure, v1};

use super::people::PersonCheck;
use super::reach::denied_failure;
use crate::limits::{LEAD_ROWS_MAX, QUOTA_ACCOUNTS_PER_LOOK};

/// Why a subject is frozen. `None`: it is not.
pub(super) fn find_freeze_cause<'a>(
    book: &'a Book,
    scope: &FreezeScope,
    labels: &Labels,
) -> Option<&'a FreezeCause> {
    let mut freezes = book.freezes_of(&scope.tenant, scope.user.as_ref());
    freezes.find(|freeze| freeze.scope == *scope && freeze.labels == *labels).map(|freeze| &freeze.cause)
}

/// The subject's current figures for its limit.
pub(super) fn find_quota(book: &Book, subject: &LineageId, now_ms: u64) -> Option<QuotaLine> {
    let labels = subject.labels();
    let key = subject.key();
    let query = QuerySubject { tenant: key.tenant.as_ref(), user: key.user.as_ref(), labels: &labels };
    let is_same_limit = |quota: &QuotaLine| {
        (&quota.limit, &quota.route, &quota.model, &quota.region)
            == (&key.limit, &key.route, &key.model, &key.region)
    };
    read_quotas(book, query, now_ms).into_iter().find(is_same_limit)
}

fn read_quotas(book: &Book, subject: QuerySubject<'_>, now_ms: u64) -> Vec<QuotaLine> {
    book.quota_part_of(subject, Lane::Enforced, now_ms, None, QUOTA_ACCOUNTS_PER_LOOK).0
}

/// The most that a subject with this amount can use at once.
fn usable_at_once(amount: Override) -> u64 {
    match amount {
        Override::Unlimited => u64::MAX,
        Override::Amount { amount, burst } => burst.unwrap_or(amount),
    }
}

impl PersonCheck<'_> {
    /// Checks that the lead may set this override. `None` removes the override.
    pub(super) fn check_amount(&self, subject: &LineageId, amount: Option<Override>) -> Result<(), Failure> {
        let Some(limit) = self.limit(subject.limit.as_str()) else {
            return self.check_within_tenant(subject, 0);
        };
        let (current_override, inherited) = self.find_override_and_default(limit, subject);
        let before = current_override.unwrap_or(inherited);
        let after = amount.map_or(inherited, usable_at_once);
        let quota = find_quota(self.book, subject, self.now_ms);
        let boosts = quota
            .iter()
            .flat_map(|quota| &quota.boosts)
            .map(|boost| boost.amount)
            .fold(0, u64::saturating_add);
        // What grants and boosts add to the present amount. They also add to the new one.
        let added =
            quota.and_then(|quota| quota.limit_amount).unwrap_or(0).saturating_sub(before).max(boosts);
        // `total` is compared with the tenant's limit, and 0 always fits. Grants and boosts do not count when the lead
        // lowers a finite amount. A return to the default amount always fits if it lowers the amount, or if nothing is
        // added.
        let total = match (amount, after < before) {
            (None, is_lower) if is_lower || added == 0 => 0,
            (_, true) if before != u64::MAX => after,
            _ => after.saturating_add(added),
        };
        self.check_within_tenant(subject, total).map_err(|mut failure| {
            if added > 0 && self.check_within_tenant(subject, after).is_ok() {
                failure.message +=
                    &format!(", since {added} {} of grants and boosts are added to the amount", limit.unit);
            }
            failure
        })?;
        let rows = self.book.amounts_after(None, Some((&subject.limit, subject.tenant.as_ref())));
        let others = rows.filter(|row| row.amount.is_some() && *row.subject != *subject);
        if amount.is_some() && others.take(LEAD_ROWS_MAX).count() >= LEAD_ROWS_MAX {
            return Err(denied_failure(format!(
                "the tenant has {LEAD_ROWS_MAX} amounts of this limit; remove some"
            )));
        }
        Ok(())
    }

    pub(super) fn check_adjustment(&self, subject: &LineageId, what: Adjustment) -> Result<(), Failure> {
        let increase = match what {
            Adjustment::Grant(amount) | Adjustment::Boost { amount, .. } => amount,
            Adjustment::Take(_) | Adjustment::EndBoost { .. } => return self.check_within_tenant(subject, 0),
            Adjustment::GrantLasting(_) | Adjustment::TakeLasting(_) => {
                return Err(denied_failure("only an operator can change lasting credits"));
            }
            _ => return Err(denied_failure("only an operator can change what was used")),
        };
        let current_amount = find_quota(self.book, subject, self.now_ms).and_then(|quota| quota.limit_amount);
        self.check_within_tenant(subject, current_amount.unwrap_or(0).saturating_add(increase))
    }

    /// The override of exactly this subject, if there is one, and the amount that the subject has without it.
    fn find_override_and_default(&self, limit: &Limit, subject: &LineageId) -> (Option<u64>, u64) {
        let for_all_tenants = self
            .book
            .amounts_after(None, Some((&limit.id, None)))
            .take_while(|row| row.subject.tenant.is_none());
        let rows =
            for_all_tenants.chain(self.book.amounts_after(None, Some((&limit.id, subject.tenant.as_ref()))));
        let mut exact_override = None;
        let mut wider = None;
        let wire = v1::LimitSubject::from(subject);
        for (row_subject, amount) in rows.filter_map(|row| Some((&*row.subject, usable_at_once(row.amount?))))
        {
            if row_subject == subject {
                exact_override = Some(amount);
            } else if has_all(&wire, &row_subject.into()) {
                // This override covers the subject and others too. The most specific one wins: the one with most names
                // (a user counts extra), then one with a tenant, then the larger amount.
                let names =
                    row_subject.built_in().into_iter().flatten().count() + row_subject.each_label().count();
                wider = wider.max(Some((
                    names + usize::from(row_subject.user.is_some()),
                    row_subject.tenant.is_some(),
                    amount,
                )));
            }
        }
        let planned = self.find_planned_amount(limit, subject);
        (exact_override, wider.map(|(.., amount)| amount).or(planned).unwrap_or(0))
    }

    /// The amount that the plan and the tenant's record give. `u64::MAX`: unlimited. `None`: there is no plan or no tenant.
    fn find_planned_amount(&self, limit: &Limit, subject: &LineageId) -> Option<u64> {
        self.book.plan().zip(subject.tenant.as_ref()).map(|(published, tenant)| {
            let record = self.book.tenant(tenant).and_then(|version| version.record.as_deref());
            match published.plan.effective_rule(
                limit,
                published.plan.record_for(tenant, record),
                subject.user.as_ref(),
            ) {
                Rule::Bucket { burst: most, .. }
                | Rule::Period { limit: most, .. }
                | Rule::Concurrency { limit: most } => most,
                Rule::Unlimited { .. } => u64::MAX,
            }
        })
    }

    /// Checks that the caller leads the subject's tenant, that the limit is for a part of that tenant, and that
    /// `amount` is not more than the whole tenant has. `amount` is what the subject would have after the change.
    fn check_within_tenant(&self, subject: &LineageId, amount: u64) -> Result<(), Failure> {
        let Some(tenant) = &subject.tenant else {
            return Err(denied_failure("only an operator can change a limit that tenants share"));
        };
        self.permissions.check_lead(Some(tenant))?;
        let Some(limit) = self.limit(subject.limit.as_str()).filter(|limit| self.is_below_tenant(limit))
        else {
            return Err(denied_failure(
                "a lead can only change the limits of users, keys and runs; ask an operator for the tenant's own",
            ));
        };
        match self.find_tenant_limit(tenant, limit) {
            Some((_, most)) if amount <= most => Ok(()),
            Some((tenant_limit, most)) => Err(denied_failure(format!(
                "this would be more than the whole tenant has: {most} {} by the limit {}",
                tenant_limit.unit, tenant_limit.id
            ))),
            None => Err(denied_failure(format!(
                "the tenant has no limit of its own that counts what {} counts, so a lead has nothing to divide; ask an operator",
                limit.id
            ))),
        }
    }

    fn limit(&self, id: &str) -> Option<&Limit> {
        self.book.plan()?.plan.limits.iter().find(|limit| limit.id.as_str() == id)
    }

    /// Whether the requests of one tenant can have different values of a label.
    fn varies_within_tenant(&self, label: &str) -> bool {
        self.permissions.label_source(label) != Some(LabelSource::Tenant)
    }

    fn is_below_tenant(&self, limit: &Limit) -> bool {
        limit.scope.level == Level::User
            || limit.scope.level == Level::Tenant
                && limit.labels.iter().any(|name| self.varies_within_tenant(name))
    }

    /// The limit of the whole tenant that bounds a limit below it, with its amount: the smallest with the same period, or else the
    /// largest of the same kind.
    fn find_tenant_limit(&self, tenant: &TenantId, below: &Limit) -> Option<(&Limit, u64)> {
        // A limit of the tenant covers `below` if it has the same unit and kind, and counts all requests of `below` in
        // one balance.
        let covers = |candidate: &&Limit| {
            let mut audience = candidate.audience.labels.iter();
            (candidate.unit, discriminant(&candidate.shape)) == (below.unit, discriminant(&below.shape))
                && (candidate.matches == Match::default() || candidate.matches == below.matches)
                && !(candidate.scope.route || candidate.scope.model || candidate.scope.region)
                && audience.all(|(name, values)| {
                    !self.varies_within_tenant(name) || below.audience.labels.get(name) == Some(values)
                })
        };
        let quotas = read_quotas(self.book, QuerySubject::new(Some(tenant), None), self.now_ms);
        let candidate = quotas.iter().filter_map(|quota| {
            Some((self.limit(quota.limit.as_str()).filter(covers)?, quota.limit_amount?))
        });
        let same_period = candidate
            .clone()
            .filter(|(candidate, _)| candidate.shape == below.shape)
            .min_by_key(|(_, amount)| *amount);
        same_period.or_else(|| candidate.max_by_key(|(_, amount)| *amount))
    }

    fn check_freeze_reach(&self, scope: &FreezeScope) -> Result<(), Failure> {
        self.permissions.check_lead(Some(&scope.tenant))?;
        if scope.kind != FreezeKind::Ordinary {
            return Err(denied_failure("only an operator can close a tenant, stop a person, or undo that"));
        }
        Ok(())
    }

    pub(super) fn check_freeze(&self, scope: &FreezeScope, labels: &Labels) -> Result<(), Failure> {
        self.check_freeze_reach(scope)?;
        if scope.user.is_none() && labels.is_empty() {
            return Err(denied_failure(
                "a lead can only freeze a user, a key or a run; ask an operator for the whole tenant",
            ));
        }
        let freezes = self.book.freezes().filter(|freeze| freeze.scope.tenant == scope.tenant).count();
        if freezes >= FREEZES_PER_TENANT_MAX {
            return Err(denied_failure(format!(
                "the tenant has {FREEZES_PER_TENANT_MAX} freezes; lift some"
            )));
        }
        Ok(())
    }

    /// The book knows who has frozen a subject, but not in which role. So a lead lifts only their own freezes.
    pub(super) fn check_unfreeze(&self, scope: &FreezeScope, labels: &Labels) -> Result<(), Failure> {
        self.check_freeze_reach(scope)?;
        match find_freeze_cause(self.book, scope, labels) {
            Some(FreezeCause::Operator { actor, .. }) if *actor != self.person.name => Err(denied_failure(
                format!("{actor} has made this freeze; only they or an operator can lift it"),
            )),
            Some(FreezeCause::Breach { .. }) => {
                Err(denied_failure("a breach has caused this freeze; only an operator can lift it"))
            }
            _ => Ok(()),
        }
    }
}
