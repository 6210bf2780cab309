//! Builds and checks the details of a request, and computes the cost from their prices.

use holdfast_ledger::Details;
use holdfast_ledger::limits::DETAILS_BYTES_MAX;
pub use holdfast_ledger::plan::CLASSES;
use holdfast_ledger::plan::{Bill, BillItem, Metered, Price, TokenClasses};
use prost::Message;

use crate::field::FieldError;
use crate::v1;

/// The most bytes of one text.
const TEXT_BYTES_MAX: usize = 256;

/// The most fees, and the most factors.
const ITEMS_MAX: usize = 32;

/// The most attempts, and the most marks.
const TRAIL_MAX: usize = 8;

/// Each text with the name of its field.
fn texts(wire: &mut v1::UsageDetails) -> impl Iterator<Item = (&'static str, &mut String)> {
    let v1::UsageDetails {
        gateway,
        model,
        upstream,
        status: _,
        tokens,
        fees,
        factors,
        price_generation: _,
        provider_id,
        trace_id,
        free_attempts: _,
        asked_model,
        attempts,
        marks,
        waited_ms: _,
        waited_for,
    } = wire;
    [
        ("gateway", gateway),
        ("model", model),
        ("upstream", upstream),
        ("provider_id", provider_id),
        ("trace_id", trace_id),
        ("asked_model", asked_model),
        ("waited_for", waited_for),
    ]
    .into_iter()
    .chain(tokens.iter_mut().map(|item| ("tokens", &mut item.name)))
    .chain(fees.iter_mut().map(|item| ("fees", &mut item.name)))
    .chain(factors.iter_mut().map(|factor| ("factors", &mut factor.name)))
    .chain(marks.iter_mut().map(|mark| ("marks", mark)))
    .chain(attempts.iter_mut().flat_map(|attempt| {
        [&mut attempt.upstream, &mut attempt.model, &mut attempt.outcome].map(|text| ("attempts", text))
    }))
}

/// Changes details as little as needed for a node to accept them. Shortens texts and removes their control characters.
/// If the result is still too large, drops list items, the attempts first.
pub fn details(mut wire: v1::UsageDetails) -> Details {
    for (_, text) in texts(&mut wire) {
        text.retain(|letter| !letter.is_control());
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    }
    // Keep only known token classes, and only the first item of each.
    let mut unused = CLASSES.to_vec();
    wire.tokens.retain(|item| unused.extract_if(.., |class| *class == item.name).count() > 0);
    wire.fees.truncate(ITEMS_MAX);
    wire.factors.truncate(ITEMS_MAX);
    if wire.status > STATUS_MAX {
        wire.status = 0;
    }
    wire.marks.truncate(TRAIL_MAX);
    if wire.attempts.len() > TRAIL_MAX {
        // The last attempt says how the request has ended.
        wire.attempts.drain(TRAIL_MAX - 1..wire.attempts.len() - 1);
    }
    // Each round of the condition drops one item, until the message fits or the lists are empty.
    while wire.encoded_len() > DETAILS_BYTES_MAX
        && (wire.attempts.pop().is_some()
            || wire.fees.pop().is_some()
            || wire.factors.pop().is_some()
            || wire.marks.pop().is_some())
    {}
    Details::new(&wire.encode_to_vec()).unwrap_or_default()
}

/// The name of a fee without a price that marks a request whose price was a guess.
pub const GUESSED_PRICE: &str = "price=guessed";

/// HTTP has three digits.
const STATUS_MAX: u32 = 999;

/// Refuses what [`details`] would change.
pub fn check_details(wire: &v1::UsageDetails) -> Result<Details, FieldError> {
    check_and_encode(wire.clone())
}

fn check_and_encode(mut wire: v1::UsageDetails) -> Result<Details, FieldError> {
    let wrong = |field: &str, problem: String| Err(FieldError::new(field, problem).inside("details"));

    // Texts must be short and have no control characters.
    for (field, text) in texts(&mut wire) {
        if text.len() > TEXT_BYTES_MAX {
            return wrong(field, format!("has {} bytes; at most {TEXT_BYTES_MAX} are allowed", text.len()));
        }
        if text.contains(char::is_control) {
            return wrong(field, "has a control character; leave it out".to_owned());
        }
    }

    // Each class of tokens must be known, and appear only once.
    for (index, item) in wire.tokens.iter().enumerate() {
        if !CLASSES.contains(&item.name.as_str()) {
            return wrong(
                "tokens",
                format!("has the class {:?}; use one of {}", item.name, CLASSES.join(", ")),
            );
        }
        if wire.tokens[..index].iter().any(|earlier| earlier.name == item.name) {
            return wrong("tokens", format!("has the class {} twice", item.name));
        }
    }

    // The other lists have a maximum length.
    for (field, count, most) in [
        ("fees", wire.fees.len(), ITEMS_MAX),
        ("factors", wire.factors.len(), ITEMS_MAX),
        ("attempts", wire.attempts.len(), TRAIL_MAX),
        ("marks", wire.marks.len(), TRAIL_MAX),
    ] {
        if count > most {
            return wrong(field, format!("are {count}; at most {most} are allowed"));
        }
    }

    if wire.status > STATUS_MAX {
        return wrong("status", format!("is {}, which is no HTTP status", wire.status));
    }
    let bytes = wire.encode_to_vec();
    Details::new(&bytes).ok_or_else(|| too_large_error(bytes.len()))
}

fn too_large_error(bytes: usize) -> FieldError {
    FieldError::new("details", format!("have {bytes} bytes; at most {DETAILS_BYTES_MAX} are allowed"))
}

/// As [`check_details`], for an encoded message. Unknown fields are dropped.
pub fn read_details(bytes: &[u8]) -> Result<Details, FieldError> {
    if bytes.len() > DETAILS_BYTES_MAX {
        return Err(too_large_error(bytes.len()));
    }
    let wire = v1::UsageDetails::decode(bytes);
    check_and_encode(wire.map_err(|error| FieldError::new("details", format!("cannot be read: {error}")))?)
}

/// The details in a field of a request.
pub(crate) fn optional_details(wire: Option<&v1::UsageDetails>) -> Result<Details, FieldError> {
    wire.map_or(Ok(Details::NONE), check_details)
}

/// Details of a stored command. They were checked when they entered the cluster.
pub(crate) fn decode_details(bytes: &[u8]) -> Result<Details, FieldError> {
    Details::new(bytes).ok_or_else(|| too_large_error(bytes.len()))
}

impl v1::UsageDetails {
    /// The message in checked details. `None`: they are empty.
    pub fn of(details: &Details) -> Option<v1::UsageDetails> {
        (!details.is_empty()).then(|| v1::UsageDetails::decode(details.as_bytes()).ok()).flatten()
    }
}

/// Builds the details for a request's tokens. If there is a price, `cost_of` gives the same cost for them as
/// `Price::cost`.
pub fn priced(price: Option<&Price>, tokens: TokenClasses, service_tier: Option<&str>) -> v1::UsageDetails {
    let used = service_tier
        .into_iter()
        .fold(Metered::of(tokens), |used, tier| used.with_option("service_tier", tier));
    let mut bill = price.unwrap_or(&Price::default()).bill(&used);
    if price.is_none() {
        for item in &mut bill.items {
            item.price = None;
        }
    }
    billed(&bill)
}

/// Details with the arithmetic of a cost.
pub fn billed(bill: &Bill) -> v1::UsageDetails {
    let item = |item: &BillItem| v1::UsageItem {
        name: item.name.to_string(),
        quantity: item.quantity,
        price: item.price,
    };
    let (tokens, fees) = bill.items.iter().map(item).partition(|item| CLASSES.contains(&item.name.as_str()));
    let factor = |(name, percent): &(String, u32)| v1::UsageFactor { name: name.clone(), percent: *percent };
    v1::UsageDetails {
        tokens,
        fees,
        factors: bill.factors.iter().map(factor).collect(),
        ..Default::default()
    }
}

/// The cost that follows from the prices in the details, at most `u64::MAX`. A fee without a price costs nothing. `None`: tokens
/// have no price, or nothing has one.
pub fn cost_of(details: &v1::UsageDetails) -> Option<u64> {
    let all = || details.tokens.iter().chain(&details.fees);
    let is_unpriced = |item: &v1::UsageItem| item.price.is_none();
    if details.tokens.iter().any(is_unpriced) || (!details.fees.is_empty() && all().all(is_unpriced)) {
        return None;
    }
    let item =
        |item: &v1::UsageItem| BillItem { name: "".into(), quantity: item.quantity, price: item.price };
    let factors = details.factors.iter().map(|factor| (String::new(), factor.percent)).collect();
    Some(Bill { items: all().map(item).collect(), factors }.cost())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_bounded_and_never_push_out_a_fee() {
        let with_attempts = |model: &str| {
            let attempt = |status| v1::UsageAttempt { model: model.into(), status, ..Default::default() };
            let wire = v1::UsageDetails {
                attempts: (1..=20).map(attempt).collect(),
                fees: vec![v1::UsageItem::default()],
                ..Default::default()
            };
            assert!(check_details(&wire).is_err());
            let kept = v1::UsageDetails::of(&details(wire)).unwrap_or_default();
            assert!(check_details(&kept).is_ok() && kept.fees.len() == 1);
            Vec::from_iter(kept.attempts.iter().map(|attempt| attempt.status))
        };
        assert_eq!(with_attempts("short\n"), [1, 2, 3, 4, 5, 6, 7, 20]);
        assert_eq!(with_attempts(&"long".repeat(100)), [1, 2, 3, 4, 5, 6, 7]);
    }
}
