//! Traffic reports in scripts: `report g1 7 tenant=acme model=large requests=2 tokens=30 refused=LIMIT`.

use holdfast_ledger::Book;
use holdfast_ledger::answer::Reason;
use holdfast_ledger::command::Command;
use holdfast_ledger::ids::TenantId;
use holdfast_ledger::traffic::{AnsweredKey, AnsweredSums, RefusedKey, ReportTraffic};

use super::script::Words;
use super::time;

pub fn command(words: &Words) -> Command {
    let number = |key: &str| words.option(key).map_or(0, |text| text.parse().unwrap());
    let tenant: Option<TenantId> = words.option("tenant").map(|tenant| tenant.parse().unwrap());
    let refused = words.option("refused").map(|limit| {
        let limit = Some(limit.parse().unwrap());
        (RefusedKey { tenant: tenant.clone(), limit, reason: Reason::Spent }, 1)
    });
    let model = words.option("model").map(|model| model.parse().unwrap());
    let (requests, tokens) = (number("requests"), number("tokens"));
    let sums = AnsweredSums { requests, tokens, ..AnsweredSums::default() };
    Command::ReportTraffic(ReportTraffic {
        gateway: words.plain[0].parse().unwrap(),
        sequence: words.plain[1].parse().unwrap(),
        answered: vec![(AnsweredKey { tenant: tenant.clone(), model }, sums)],
        refused: refused.into_iter().collect(),
        named: Vec::new(),
    })
}

/// All rows that are kept. `*` stands for a name that is absent.
pub fn rows(book: &Book) -> Vec<String> {
    fn text<T: ToString>(name: Option<&T>) -> String {
        name.map_or("*".to_owned(), ToString::to_string)
    }
    let mut rows = Vec::new();
    for hour in book.traffic() {
        let start = time::show(hour.start_ms);
        for (AnsweredKey { tenant, model }, sums) in &hour.answered {
            let (tenant, model) = (text(tenant.as_ref()), text(model.as_ref()));
            rows.push(format!(
                "{start} {tenant} {model}: {} answered, {} tokens",
                sums.requests, sums.tokens
            ));
        }
        for (RefusedKey { tenant, limit, reason }, requests) in &hour.refused {
            let (tenant, limit) = (text(tenant.as_ref()), text(limit.as_ref()));
            rows.push(format!("{start} {tenant} {limit}: {requests} refused, {}", reason.as_str()));
        }
    }
    if rows.is_empty() { vec!["none".to_owned()] } else { rows }
}
