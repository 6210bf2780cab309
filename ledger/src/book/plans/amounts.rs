//! Stores the overrides that the command `SetAmount` sets. Each has a history by generation. The overrides for one
//! lineage are found without a search through all others.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use smallvec::SmallVec;
use smol_str::SmolStr;
use xxhash_rust::xxh3::xxh3_128;

use crate::book::Book;
use crate::book::accounts::lineage::write_key;
use crate::book::plans::versions::{Version, Versions, version_at};
use crate::book::store::bytes::RowBytes;
use crate::book::store::hashing::write_override;
use crate::book::store::shared_map::SharedMap;
use crate::exact::Exact;
use crate::ids::{LimitId, TenantId};
use crate::labels::{AmountVersion, Labels, LineageId};
use crate::record::Lane;

impl Version for AmountVersion {
    type Of = Arc<LineageId>;

    fn of(&self) -> &Arc<LineageId> {
        &self.subject
    }

    fn generation(&self) -> u64 {
        self.generation
    }

    fn is_removal(&self) -> bool {
        self.amount.is_none()
    }

    fn weight(&self) -> usize {
        1
    }

    fn hash(&self) -> u128 {
        let mut out = RowBytes::default();
        out.put_u8(70);
        write_amount(self, &mut out);
        xxh3_128(out.as_slice())
    }
}

pub(crate) fn write_amount(version: &AmountVersion, out: &mut RowBytes) {
    let AmountVersion { subject, generation, amount, set_at_ms, actor } = version;
    write_key(subject, out);
    out.put_words([*generation, *set_at_ms]);
    out.put_text(actor.as_str());
    if let Some(amount) = amount {
        write_override(amount, out);
    }
}

/// The versions of each amount.
pub(crate) type AmountRows = SharedMap<Arc<LineageId>, Vec<AmountVersion>>;

/// The *shape* of a subject: whether it has a tenant, whether it has a user, and the names of its other values.
type SubjectShape = (bool, bool, Vec<SmolStr>);

fn subject_shape(subject: &LineageId) -> SubjectShape {
    (
        subject.tenant.is_some(),
        subject.user.is_some(),
        subject.dimensions.iter().map(|(name, _)| name.into()).collect(),
    )
}

/// The amounts that commands have set, with their history.
#[derive(Clone, Debug, Default)]
pub(crate) struct AmountOverrides {
    pub(crate) versions: Versions<AmountVersion>,
    /// The number of versions by limit and shape. Derived from them.
    shapes: BTreeMap<LimitId, BTreeMap<SubjectShape, usize>>,
}

/// The history of each override that applies to one lineage.
#[derive(Debug, Default)]
pub(crate) struct LineageOverrides<'a>(SmallVec<&'a [AmountVersion], 2>);

impl AmountOverrides {
    pub(crate) fn push(&mut self, version: AmountVersion) {
        let shapes = self.shapes.entry(version.subject.limit.clone()).or_default();
        shapes.entry(subject_shape(&version.subject)).or_default().increase(1);
        self.versions.push(version);
    }

    /// As [`Versions::drop_superseded`].
    pub(crate) fn drop_superseded(&mut self, seen: u64, most: usize) -> Vec<AmountVersion> {
        let dropped = self.versions.drop_superseded(seen, most);
        let Some(AmountVersion { subject, .. }) = dropped.first() else { return dropped };
        if let Some(shapes) = self.shapes.get_mut(&subject.limit) {
            shapes.entry(subject_shape(subject)).or_default().decrease(dropped.len());
            shapes.retain(|_, versions| *versions > 0);
            if shapes.is_empty() {
                self.shapes.remove(&subject.limit);
            }
        }
        dropped
    }

    /// The subjects of a tenant that have an amount, and this value of a label.
    pub(crate) fn list_with_label(&self, tenant: &TenantId, label: &str, value: &str) -> Vec<Arc<LineageId>> {
        let mut subjects = Vec::new();
        for (limit, shapes) in &self.shapes {
            let with_label = shapes.keys().filter(|(_, _, names)| names.iter().any(|name| name == label));
            let Some(is_finer) = with_label.map(|(_, has_user, names)| *has_user || names.len() > 1).max()
            else {
                continue;
            };
            let of_tenant = |dimensions| LineageId {
                limit: limit.clone(),
                tenant: Some(tenant.clone()),
                user: None,
                dimensions,
                lane: Lane::Enforced,
            };
            if !is_finer {
                subjects.push(Arc::new(of_tenant(Labels::from_sorted([(label, value)]))));
                continue;
            }
            let later =
                self.versions.rows.iter_from(Arc::new(of_tenant(Labels::NONE))).map(|(subject, _)| subject);
            let own = later
                .take_while(|subject| subject.limit == *limit && subject.tenant.as_ref() == Some(tenant));
            subjects.extend(own.filter(|subject| subject.dimensions.get(label) == Some(value)).cloned());
        }
        subjects.retain(|subject| self.versions.active_version(subject).is_some());
        subjects
    }

    /// The overrides that apply to a lineage: each value in their subject is also a value of the lineage.
    pub(crate) fn find_for_lineage(&self, key: &LineageId) -> LineageOverrides<'_> {
        let Some(shapes) = self.shapes.get(&key.limit) else { return LineageOverrides::default() };
        // For each shape in use, reduces the lineage's key to that shape and looks it up.
        let versions = shapes.keys().filter_map(|(tenant, user, names)| {
            let subject = LineageId {
                limit: key.limit.clone(),
                tenant: if *tenant { Some(key.tenant.clone()?) } else { None },
                user: if *user { Some(key.user.clone()?) } else { None },
                dimensions: key.dimensions.filter(|name| names.iter().any(|wanted| wanted == name)),
                lane: Lane::Enforced,
            };
            let has_all = subject.dimensions.iter().count() == names.len();
            has_all.then(|| self.versions.rows.get(&subject)).flatten().map(Vec::as_slice)
        });
        LineageOverrides(versions.collect())
    }
}

impl<'a> LineageOverrides<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The narrowest amount that was active at a generation.
    pub(crate) fn active_at(&self, generation: u64) -> Option<&'a AmountVersion> {
        let active = self.0.iter().filter_map(|versions| version_at(versions, generation));
        let set = active.filter(|version| version.amount.is_some());
        set.max_by_key(|version| (version.subject.narrowness(), Reverse(&version.subject)))
    }

    /// The first version after a generation.
    pub(crate) fn first_after(&self, generation: u64) -> Option<&'a AmountVersion> {
        let next = |versions: &&'a [AmountVersion]| {
            versions.get(versions.partition_point(|version| version.generation <= generation))
        };
        self.0.iter().filter_map(next).min_by_key(|version| version.generation)
    }

    /// The number of versions after a generation.
    pub(crate) fn count_after(&self, generation: u64) -> usize {
        let later = |versions: &[AmountVersion]| {
            versions.len().minus(versions.partition_point(|version| version.generation <= generation))
        };
        self.0.iter().fold(0, |count, versions| count.plus(later(versions)))
    }
}

impl Book {
    /// The amounts that commands have set, ordered by subject, with those that were removed lately.
    ///
    /// `after`: continues after this subject. `within`: only those of a limit, or of a limit and a tenant.
    pub fn amounts_after<'a>(
        &'a self,
        after: Option<&LineageId>,
        within: Option<(&'a LimitId, Option<&'a TenantId>)>,
    ) -> impl Iterator<Item = &'a AmountVersion> + use<'a> {
        let first = within.map(|(limit, tenant)| LineageId {
            limit: limit.clone(),
            tenant: tenant.cloned(),
            user: None,
            dimensions: Labels::NONE,
            lane: Lane::Enforced,
        });
        let rows = &self.generations.amounts.versions.rows;
        let after = after.cloned();
        // Begins at the later of the two start keys, or at the first row if there is neither.
        let from = first
            .max(after.clone())
            .map(Arc::new)
            .or_else(|| rows.first().map(|(first, _)| Arc::clone(first)));
        let is_within = move |subject: &LineageId| {
            within.is_none_or(|(limit, tenant)| {
                subject.limit == *limit && tenant.is_none_or(|tenant| subject.tenant.as_ref() == Some(tenant))
            })
        };
        from.into_iter()
            .flat_map(|from| rows.iter_from(from))
            .skip_while(move |(subject, _)| Some(subject.as_ref()) == after.as_ref())
            .take_while(move |(subject, _)| is_within(subject))
            .filter_map(|(_, versions)| versions.last())
    }
}
