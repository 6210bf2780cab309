//! Encodes and parses the page cursors for lists of statements and of overrides. A cursor names the last entry of a
//! page. The caller gets it as text in `next`, and sends it back in `page.after`.

use std::sync::Arc;

use holdfast_ledger::ids::TenantId;
use holdfast_ledger::labels::LineageId;
use holdfast_ledger::query::EpochStatement;
use holdfast_proto::{FieldError, v1};

fn invalid_cursor_error() -> FieldError {
    FieldError::new("page.after", "is not `next` of the answer with the page before")
}

/// A subject as text: its tenant, and the lines of [`write_names`].
pub(super) fn write_subject(subject: &v1::LimitSubject) -> String {
    format!("{}\n{}", subject.tenant.as_deref().unwrap_or_default(), write_names(subject))
}

pub(super) fn read_subject(text: &str) -> Result<LineageId, FieldError> {
    let (tenant, names) = text.split_once('\n').ok_or_else(invalid_cursor_error)?;
    read_names(tenant, names)
}

/// The limit and the names of its scope without the tenant, one a line. Names have no line breaks.
fn write_names(
    v1::LimitSubject { limit, tenant: _, user, route, model, region, labels }: &v1::LimitSubject,
) -> String {
    let names = [user, route, model, region].map(|name| name.as_deref().unwrap_or_default());
    let labels = labels.iter().flat_map(|label| [label.name.as_str(), label.value.as_str()]);
    [limit.as_str()].into_iter().chain(names).chain(labels).collect::<Vec<_>>().join("\n")
}

fn read_names(tenant: &str, text: &str) -> Result<LineageId, FieldError> {
    let parts: Vec<&str> = text.split('\n').collect();
    let [limit, user, route, model, region, ref labels @ ..] = parts[..] else {
        return Err(invalid_cursor_error());
    };
    let (labels, []) = labels.as_chunks() else { return Err(invalid_cursor_error()) };
    let labels = labels
        .iter()
        .map(|&[name, value]| v1::Label { name: name.to_owned(), value: value.to_owned() })
        .collect();
    let [tenant, user, route, model, region] =
        [tenant, user, route, model, region].map(|name| (!name.is_empty()).then(|| name.to_owned()));
    LineageId::try_from(&v1::LimitSubject {
        limit: limit.to_owned(),
        tenant,
        user,
        route,
        model,
        region,
        labels,
    })
    .map_err(|_| invalid_cursor_error())
}

/// Names a statement among those of its subject. Cursors have the order of the list.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::api) struct StatementCursor {
    pub(super) lineage: Arc<LineageId>,
    pub(super) epoch_start_ms: u64,
}

impl StatementCursor {
    pub(crate) fn from_statement(statement: &EpochStatement) -> StatementCursor {
        let EpochStatement { lineage, epoch_start_ms, .. } = statement;
        StatementCursor { lineage: Arc::clone(lineage), epoch_start_ms: *epoch_start_ms }
    }

    /// The cursor as text, for `next`.
    pub(crate) fn encode(statement: &v1::EpochStatement) -> String {
        format!(
            "{}\n{}",
            statement.epoch_start_ms,
            statement.subject.as_ref().map(write_names).unwrap_or_default()
        )
    }

    /// The cursor in `page.after`, for statements of this tenant. `None`: the first page.
    pub(crate) fn from_page(
        page: Option<&v1::Page>,
        tenant: Option<&TenantId>,
    ) -> Result<Option<StatementCursor>, FieldError> {
        let text = page.map(|page| page.after.as_str()).unwrap_or_default();
        if text.is_empty() {
            return Ok(None);
        }
        let (epoch, names) = text.split_once('\n').ok_or_else(invalid_cursor_error)?;
        let lineage = read_names(tenant.map_or("", TenantId::as_str), names)?;
        let epoch_start_ms = epoch.parse().map_err(|_| invalid_cursor_error())?;
        Ok(Some(StatementCursor { lineage: Arc::new(lineage), epoch_start_ms }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use holdfast_ledger::record::Lane;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use holdfast_ledger::Labels;
    use holdfast_ledger::record::LineageKey;

    use super::*;

    #[test]
    fn a_cursor_reads_back_and_other_texts_are_refused() {
        let tenant: TenantId = "acme".parse().unwrap();
        let read = |after: &str| {
            let page = v1::Page { after: after.to_owned(), entries_max: 0 };
            StatementCursor::from_page(Some(&page), Some(&tenant))
        };
        assert_eq!(read(""), Ok(None));
        assert_eq!(StatementCursor::from_page(None, Some(&tenant)), Ok(None));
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
            let labels = ["key", "run"].into_iter().filter_map(|label| Some((label, name()?)));
            let lineage = LineageId::new(&lineage, &Labels::new(labels).unwrap());
            assert_eq!(read_subject(&write_subject(&(&lineage).into())).as_ref(), Ok(&lineage));
            let epoch_start_ms = random.random::<u64>();
            let subject = Some(v1::LimitSubject::from(&lineage));
            let wire = v1::EpochStatement { subject, epoch_start_ms, ..Default::default() };
            let text = StatementCursor::encode(&wire);
            assert_eq!(read(&text), Ok(Some(StatementCursor { lineage: Arc::new(lineage), epoch_start_ms })));

            let cut: String = text.chars().take(random.random_range(0..text.chars().count())).collect();
            if cut.matches('\n').count() < 5 && !cut.is_empty() {
                assert_eq!(read(&cut).unwrap_err().field, "page.after", "{cut:?}");
            }
        }
    }
}
