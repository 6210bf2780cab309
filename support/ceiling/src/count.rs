//! Counts how much of one ceiling is used, in total and by each tenant.
//!
//! There are two checks: of *the whole*, which is the maximum for all tenants together, and of the tenant's share. "The
//! tenant has its share" means that it already uses that much or more. Shares apply only while more than half of the
//! whole is used.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use holdfast_proto::Failure;
use holdfast_proto::ledger::ids::TenantId;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Figure;

/// A bounded amount that all tenants share. Clones count together.
///
/// A tenant of `None` is the platform itself, such as a gateway or an operator. It has no share, and only the whole bounds it.
#[derive(Clone, Debug)]
pub struct Ceiling(Arc<CeilingState>);

#[derive(Debug)]
struct CeilingState {
    name: &'static str,
    max: u64,
    share_percent: u64,
    counts: Mutex<Counts>,
    freed: Notify,
}

#[derive(Debug, Default)]
struct Counts {
    used: u64,
    /// Only tenants that have something, so the ceiling bounds this map too.
    tenants: HashMap<TenantId, u64>,
    refusals: u64,
    /// Whether a task may be waiting for `freed`. If not, dropping a permit skips the notification.
    is_awaited: bool,
}

/// A part of a ceiling. Dropping it gives the part back.
#[derive(Debug)]
pub struct Permit {
    ceiling: Ceiling,
    tenant: Option<TenantId>,
    amount: u64,
}

/// Why a ceiling has refused. A later try may succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full {
    /// The name of the ceiling in docs/reference/limits.md.
    pub ceiling: &'static str,
    /// True: the tenant has its share. False: the whole has no room.
    pub is_share: bool,
}

impl Ceiling {
    /// A ceiling without metrics. [`Ceilings::add`](crate::Ceilings::add) makes one with metrics.
    pub fn new(name: &'static str, max: u64, share_percent: u64) -> Ceiling {
        Ceiling(Arc::new(CeilingState {
            name,
            max,
            share_percent,
            counts: Mutex::default(),
            freed: Notify::new(),
        }))
    }

    /// Takes `amount` for a tenant.
    ///
    /// # Errors
    /// The tenant has its share, or the whole has no room.
    pub fn take(&self, tenant: Option<&TenantId>, amount: u64) -> Result<Permit, Full> {
        self.try_take(tenant, amount).map_err(|full| self.count_refusal(full))
    }

    /// As [`Ceiling::take`], but counts no refusal: the caller makes room, or waits for it.
    pub(crate) fn try_take(&self, tenant: Option<&TenantId>, amount: u64) -> Result<Permit, Full> {
        let mut permit = self.nothing(tenant);
        permit.try_grow(amount).map(|()| permit)
    }

    /// Counts `amount` for a tenant, even beyond the ceiling. Use it for resources that are already allocated, or that
    /// have another limit.
    pub fn count(&self, tenant: Option<&TenantId>, amount: u64) -> Permit {
        self.0.counts.lock().add(tenant, amount);
        Permit { ceiling: self.clone(), tenant: tenant.cloned(), amount }
    }

    /// A permit for nothing yet, which can [grow](Permit::grow).
    pub fn nothing(&self, tenant: Option<&TenantId>) -> Permit {
        Permit { ceiling: self.clone(), tenant: tenant.cloned(), amount: 0 }
    }

    /// Checks only the share of a tenant, not the whole.
    ///
    /// # Errors
    /// The tenant has its share.
    pub fn check_share(&self, tenant: Option<&TenantId>) -> Result<(), Full> {
        let judged = self.judge_share(&self.0.counts.lock(), tenant, 0);
        judged.map_err(|full| self.count_refusal(full))
    }

    /// Waits until the whole has room for `amount`. Somebody else may take it first.
    pub async fn room_for(&self, amount: u64) {
        loop {
            let freed = self.0.freed.notified();
            {
                let mut counts = self.0.counts.lock();
                if self.judge_whole(&counts, amount).is_ok() {
                    return;
                }
                counts.is_awaited = true;
            }
            freed.await;
        }
    }

    /// Counts a refusal because the whole had no room in time.
    pub fn no_room(&self) -> Full {
        self.count_refusal(Full { ceiling: self.0.name, is_share: false })
    }

    /// Its present numbers.
    pub fn figure(&self) -> Figure {
        let counts = self.0.counts.lock();
        Figure { name: self.0.name, used: counts.used, max: self.0.max, refusals: Some(counts.refusals) }
    }

    fn count_refusal(&self, full: Full) -> Full {
        self.0.counts.lock().refusals += 1;
        full
    }

    /// Refuses a tenant that has reached its share. `ignored` is a part of the tenant's usage that this check ignores.
    fn judge_share(&self, counts: &Counts, tenant: Option<&TenantId>, ignored: u64) -> Result<(), Full> {
        let CeilingState { name, max, share_percent, .. } = *self.0;
        let Some(tenant) = tenant else { return Ok(()) };
        if share_percent >= 100 || counts.used <= max / 2 {
            return Ok(());
        }
        let tenant_used = counts.tenants.get(tenant).map_or(0, |tenant_used| tenant_used - ignored);
        let has_reached_share = u128::from(tenant_used) * 100 >= u128::from(max) * u128::from(share_percent);
        if has_reached_share { Err(Full { ceiling: name, is_share: true }) } else { Ok(()) }
    }

    fn judge_whole(&self, counts: &Counts, amount: u64) -> Result<(), Full> {
        let fits = counts.used.checked_add(amount).is_some_and(|sum| sum <= self.0.max);
        if fits { Ok(()) } else { Err(Full { ceiling: self.0.name, is_share: false }) }
    }
}

impl Counts {
    fn add(&mut self, tenant: Option<&TenantId>, amount: u64) {
        self.used += amount;
        if let Some(tenant) = tenant
            && amount > 0
        {
            *self.tenants.entry(tenant.clone()).or_default() += amount;
        }
    }

    fn remove(&mut self, tenant: Option<&TenantId>, amount: u64) {
        self.used -= amount;
        let Some(tenant) = tenant else { return };
        let Some(tenant_used) = self.tenants.get_mut(tenant) else { return };
        *tenant_used -= amount;
        if *tenant_used == 0 {
            self.tenants.remove(tenant);
        }
    }
}

impl Permit {
    /// Whom it counts for.
    pub fn tenant(&self) -> Option<&TenantId> {
        self.tenant.as_ref()
    }

    /// Takes `more`, and waits while the whole has no room. The permit's own amount does not count against the share, so that
    /// one large thing is never refused because of itself. Cancel safe.
    ///
    /// # Errors
    /// The tenant has its share.
    pub async fn grow(&mut self, more: u64) -> Result<(), Full> {
        loop {
            match self.try_grow(more) {
                Ok(()) => return Ok(()),
                Err(full) if full.is_share => return Err(self.ceiling.count_refusal(full)),
                Err(_) => self.ceiling.room_for(more).await,
            }
        }
    }

    fn try_grow(&mut self, more: u64) -> Result<(), Full> {
        let mut counts = self.ceiling.0.counts.lock();
        self.ceiling.judge_share(&counts, self.tenant.as_ref(), self.amount)?;
        self.ceiling.judge_whole(&counts, more)?;
        counts.add(self.tenant.as_ref(), more);
        self.amount += more;
        Ok(())
    }

    /// From now on the permit counts for this tenant.
    ///
    /// # Errors
    /// The tenant has its share. The permit is unchanged.
    pub fn pass_to(&mut self, tenant: Option<&TenantId>) -> Result<(), Full> {
        if self.tenant.as_ref() == tenant {
            return Ok(());
        }
        let mut counts = self.ceiling.0.counts.lock();
        self.ceiling.judge_share(&counts, tenant, 0).inspect_err(|_| counts.refusals += 1)?;
        counts.remove(self.tenant.as_ref(), self.amount);
        counts.add(tenant, self.amount);
        self.tenant = tenant.cloned();
        Ok(())
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.amount == 0 {
            return;
        }
        let mut counts = self.ceiling.0.counts.lock();
        counts.remove(self.tenant.as_ref(), self.amount);
        if std::mem::take(&mut counts.is_awaited) {
            drop(counts);
            self.ceiling.0.freed.notify_waiters();
        }
    }
}

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_share {
            write!(f, "this tenant has used its share of {}", self.ceiling)
        } else {
            write!(f, "{} is full", self.ceiling)
        }
    }
}

impl From<Full> for Failure {
    fn from(full: Full) -> Failure {
        Failure { message: full.to_string(), ..Failure::overloaded(full.ceiling) }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::assert_matches;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn tenant(name: &str) -> TenantId {
        name.parse().unwrap()
    }

    #[test]
    fn a_share_binds_only_past_the_half() {
        let (share, whole) = (Some(true), Some(false));
        // Percent, what the tenant has, what others have, and what refuses one more.
        for (percent, own, others, refused) in [
            (10, 50, 0, None),
            (10, 51, 0, share),
            (10, 10, 40, None),
            (10, 10, 41, share),
            (10, 9, 90, None),
            (10, 9, 91, whole),
            (70, 69, 0, None),
            (70, 70, 0, share),
            (100, 99, 0, None),
            (100, 100, 0, whole),
        ] {
            let (ceiling, acme) = (Ceiling::new("things", 100, percent), tenant("acme"));
            let held = [ceiling.count(Some(&acme), own), ceiling.count(None, others)];
            let full = ceiling.take(Some(&acme), 1).err();
            assert_eq!(full.map(|full| full.is_share), refused, "{percent} %, {own} and {others}");
            drop(held);
            let Figure { used, refusals, .. } = ceiling.figure();
            assert_eq!((used, refusals), (0, Some(refused.is_some().into())));
            assert!(ceiling.0.counts.lock().tenants.is_empty());
        }
    }

    #[test]
    fn one_permit_may_grow_to_the_whole_and_others_wait_for_it() {
        let (ceiling, acme) = (Ceiling::new("things", 100, 10), tenant("acme"));
        let context = &mut Context::from_waker(Waker::noop());
        let mut large = ceiling.nothing(Some(&acme));
        for _ in 0..10 {
            assert_eq!(pin!(large.grow(10)).poll(context), Poll::Ready(Ok(())));
        }
        assert_matches!(pin!(ceiling.nothing(Some(&acme)).grow(1)).poll(context), Poll::Ready(Err(_)));
        let mut other = ceiling.nothing(Some(&tenant("beta")));
        let mut waiting = pin!(other.grow(1));
        assert!(waiting.as_mut().poll(context).is_pending());
        drop(large);
        assert_eq!(waiting.poll(context), Poll::Ready(Ok(())));
    }
}
