//! All lineages that a world can have, by limit, lane, tenant and user.

use holdfast_ledger::plan::Level;
use holdfast_ledger::record::{Lane, LineageKey};

use super::Balance;
use super::news::Announced;
use crate::facts::{Plan, Record};
use crate::plans::{Family, TENANTS, USERS};

/// The index of a lineage.
pub type Place = usize;

/// A lineage: its subject, and its balance after its limit has come into force.
#[derive(Clone)]
pub struct Lineage {
    /// Its limit.
    pub limit: &'static str,
    /// Its lane.
    pub lane: Lane,
    /// Its tenant; `None`: the lineage is global.
    pub tenant: Option<usize>,
    /// Its user; `None`: the lineage is the tenant's.
    pub user: Option<usize>,
    /// Its balance; `None`: no plan had its limit yet.
    pub balance: Option<Balance>,
    /// Whether there was a booking since the last check.
    pub(super) touched: bool,
    pub(super) announced: Announced,
}

impl Lineage {
    /// Its level.
    pub fn level(&self) -> Level {
        match (self.tenant, self.user) {
            (_, Some(_)) => Level::User,
            (Some(_), None) => Level::Tenant,
            (None, None) => Level::Global,
        }
    }
}

/// All lineages of a world.
#[derive(Clone)]
pub struct Lineages {
    rows: Vec<Lineage>,
}

impl Lineages {
    /// The lineages of a family's limits, none of them in force.
    pub fn new(family: &Family) -> Self {
        let mut rows = Vec::new();
        let lanes = if family.has_shadow { &[Lane::Enforced, Lane::Shadow][..] } else { &[Lane::Enforced] };
        for ((limit, level), lane) in
            family.limits.iter().flat_map(|limit| lanes.iter().map(move |lane| (limit, *lane)))
        {
            let tenants: Vec<_> = match level {
                Level::Global => vec![None],
                _ => (0..TENANTS.len()).map(Some).collect(),
            };
            for tenant in tenants {
                let users: Vec<_> = match level {
                    Level::User => (0..USERS.len()).map(Some).collect(),
                    _ => vec![None],
                };
                rows.extend(users.into_iter().map(|user| Lineage {
                    limit,
                    lane,
                    tenant,
                    user,
                    balance: None,
                    touched: false,
                    announced: Announced::default(),
                }));
            }
        }
        Lineages { rows }
    }

    /// All lineages with their places.
    pub fn iter(&self) -> impl Iterator<Item = (Place, &Lineage)> {
        self.rows.iter().enumerate()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (Place, &mut Lineage)> {
        self.rows.iter_mut().enumerate()
    }

    /// The balance at a place, for a booking.
    pub fn balance(&mut self, place: Place) -> Option<&mut Balance> {
        let row = self.rows.get_mut(place)?;
        row.touched = true;
        row.balance.as_mut()
    }

    /// The lineage at a place.
    pub fn at(&self, place: Place) -> &Lineage {
        &self.rows[place]
    }

    /// The place of a lineage by its key.
    pub fn find(&self, key: &LineageKey) -> Option<Place> {
        let named = |names: &[&str], name: Option<&str>| {
            name.map(|name| names.iter().position(|known| *known == name))
        };
        let tenant = named(&TENANTS, key.tenant.as_ref().map(|tenant| tenant.as_str()));
        let user = named(&USERS, key.user.as_ref().map(|user| user.as_str()));
        self.rows.iter().position(|row| {
            (row.limit, row.lane) == (key.limit.as_str(), key.lane)
                && row.tenant.map(Some) == tenant
                && row.user.map(Some) == user
        })
    }

    /// Advances the time of all lineages.
    pub fn advance(&mut self, until_ms: u64) {
        for balance in self.rows.iter_mut().filter_map(|row| row.balance.as_mut()) {
            balance.advance(until_ms);
        }
    }

    /// Sets the rules of a tenant's lineages (`None`: of the global ones) from a plan and a record.
    pub fn apply_rules(&mut self, tenant: Option<usize>, plan: &Plan, record: Option<&Record>, at_ms: u64) {
        for row in self.rows.iter_mut().filter(|row| row.tenant == tenant) {
            let limit = plan.limits.iter().find(|limit| limit.id == row.limit);
            let rule = plan.rule_for(row.limit, record);
            match (&mut row.balance, limit.zip(rule)) {
                (Some(balance), found) => balance.change(found.map(|(_, rule)| rule), at_ms),
                (empty, Some((limit, rule))) => *empty = Some(Balance::open(&limit.rule, rule, at_ms)),
                (None, None) => {}
            }
        }
    }

    /// The lineages of a lane that apply to a subject's request.
    pub fn of_subject(
        &self,
        lane: Lane,
        tenant: usize,
        user: Option<usize>,
    ) -> impl Iterator<Item = (Place, &Lineage)> {
        self.iter().filter(move |(_, row)| {
            row.lane == lane
                && (row.tenant.is_none() || row.tenant == Some(tenant))
                && (row.user.is_none() || (row.user.is_some() && row.user == user))
                && row.balance.as_ref().is_some_and(|balance| balance.rule.is_some())
        })
    }
}
