//! Where a page of statements begins.

use std::sync::Arc;

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::query::EpochStatement;
use holdfast_ledger::record::LineageKey;
use holdfast_proto::{FieldError, v1};

/// The place of a statement among those of its subject. Places have the order of the list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StatementPlace {
    lineage: Arc<LineageKey>,
    epoch_start_ms: u64,
}

impl StatementPlace {
    pub(crate) fn of(statement: &EpochStatement) -> StatementPlace {
        let EpochStatement { lineage, epoch_start_ms, .. } = statement;
        StatementPlace { lineage: Arc::clone(lineage), epoch_start_ms: *epoch_start_ms }
    }

    /// The place as text, for `next`: the start of the epoch and the names of the limit's scope, one a line. Names have no line
    /// breaks.
    pub(crate) fn text(statement: &v1::EpochStatement) -> String {
        let subject = statement.subject.clone().unwrap_or_default();
        let v1::LimitSubject { limit, tenant: _, user, route, model, region } = subject;
        let names = [Some(limit), user, route, model, region].map(Option::unwrap_or_default);
        format!("{}\n{}", statement.epoch_start_ms, names.join("\n"))
    }

    /// The place in `page.after`, for statements of this tenant. `None`: the first page.
    pub(crate) fn after(
        page: Option<&v1::Page>,
        tenant: &TenantId,
    ) -> Result<Option<StatementPlace>, FieldError> {
        let text = page.map(|page| page.after.as_str()).unwrap_or_default();
        if text.is_empty() {
            return Ok(None);
        }
        let foreign = || FieldError::new("page.after", "is not `next` of the answer with the page before");
        let parts: Vec<&str> = text.split('\n').collect();
        let [epoch, limit, user, route, model, region] = parts[..] else { return Err(foreign()) };
        let name = |text: &str| Some(text.to_owned()).filter(|name| !name.is_empty());
        let subject = v1::LimitSubject {
            limit: limit.to_owned(),
            tenant: Some(tenant.to_string()),
            user: name(user),
            route: name(route),
            model: name(model),
            region: name(region),
        };
        let lineage = LineageKey::try_from(&subject).map_err(|_| foreign())?;
        let epoch_start_ms = epoch.parse().map_err(|_| foreign())?;
        Ok(Some(StatementPlace { lineage: Arc::new(lineage), epoch_start_ms }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::record::Lane;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_place_reads_back_and_other_texts_are_refused() {
        let tenant: TenantId = "acme".parse().unwrap();
        let read = |after: &str| {
            let page = v1::Page { after: after.to_owned(), entries_max: 0 };
            StatementPlace::after(Some(&page), &tenant)
        };
        assert_eq!(read(""), Ok(None));
        assert_eq!(StatementPlace::after(None, &tenant), Ok(None));
        let mut random = StdRng::seed_from_u64(16_384);
        for _ in 0..1_000 {
            let mut name = || match random.random_range(0..3_u32) {
                0 => None,
                1 => Some("kim".to_owned()),
                _ => Some(format!("Zoë \"{}\", 元", random.random_range(0..1_000_u32))),
            };
            let lineage = LineageKey {
                limit: "month-tokens".parse().unwrap(),
                tenant: Some(tenant.clone()),
                user: name().map(|name| name.parse().unwrap()),
                route: name().map(|name| name.parse().unwrap()),
                model: name().map(|name| name.parse().unwrap()),
                region: name().map(|name| name.parse().unwrap()),
                lane: Lane::Enforced,
            };
            let epoch_start_ms = random.random::<u64>();
            let subject = Some(v1::LimitSubject::from(&lineage));
            let wire = v1::EpochStatement { subject, epoch_start_ms, ..Default::default() };
            let text = StatementPlace::text(&wire);
            assert_eq!(read(&text), Ok(Some(StatementPlace { lineage: Arc::new(lineage), epoch_start_ms })));

            let cut: String = text.chars().take(random.random_range(0..text.chars().count())).collect();
            if cut.matches('\n').count() < 5 && !cut.is_empty() {
                assert_eq!(read(&cut).unwrap_err().field, "page.after", "{cut:?}");
            }
        }
    }
}
