//! What a sender knows of a request: its checks, and the arithmetic of its price.

use holdfast_ledger::Details;
use holdfast_ledger::limits::DETAILS_BYTES_MAX;
use holdfast_ledger::plan::{Price, TOKENS_PER_PRICE, TokenClasses};
use prost::Message;

use crate::field::FieldError;
use crate::v1;

/// The classes of tokens.
pub const CLASSES: [&str; 8] = [
    "input",
    "output",
    "cached",
    "reasoning",
    "cache_write",
    "cache_write_hour",
    "audio_input",
    "audio_output",
];

/// The most bytes of one text.
const TEXT_BYTES_MAX: usize = 256;

/// The most fees, and the most factors.
const ITEMS_MAX: usize = 32;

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
    } = wire;
    [
        ("gateway", gateway),
        ("model", model),
        ("upstream", upstream),
        ("provider_id", provider_id),
        ("trace_id", trace_id),
    ]
    .into_iter()
    .chain(tokens.iter_mut().map(|item| ("tokens", &mut item.name)))
    .chain(fees.iter_mut().map(|item| ("fees", &mut item.name)))
    .chain(factors.iter_mut().map(|factor| ("factors", &mut factor.name)))
}

/// The details that a member accepts, as close to these as possible. Text is cut and loses its control characters. What is still too
/// much is dropped, the fees first.
pub fn details(mut wire: v1::UsageDetails) -> Details {
    for (_, text) in texts(&mut wire) {
        text.retain(|letter| !letter.is_control());
        let end = (0..=TEXT_BYTES_MAX).rev().find(|end| text.is_char_boundary(*end));
        text.truncate(end.unwrap_or(0));
    }
    let mut unused = CLASSES.to_vec();
    wire.tokens.retain(|item| unused.extract_if(.., |class| *class == item.name).count() > 0);
    wire.fees.truncate(ITEMS_MAX);
    wire.factors.truncate(ITEMS_MAX);
    if wire.status > STATUS_MAX {
        wire.status = 0;
    }
    while wire.encoded_len() > DETAILS_BYTES_MAX
        && (wire.fees.pop().is_some() || wire.factors.pop().is_some())
    {}
    Details::new(&wire.encode_to_vec()).unwrap_or_default()
}

/// HTTP has three digits.
const STATUS_MAX: u32 = 999;

/// Refuses what [`details`] would change.
pub fn check_details(wire: &v1::UsageDetails) -> Result<Details, FieldError> {
    checked(wire.clone())
}

fn checked(mut wire: v1::UsageDetails) -> Result<Details, FieldError> {
    let wrong = |field: &str, problem: String| Err(FieldError::new(field, problem).inside("details"));
    for (field, text) in texts(&mut wire) {
        if text.len() > TEXT_BYTES_MAX {
            return wrong(field, format!("has {} bytes; at most {TEXT_BYTES_MAX} are allowed", text.len()));
        }
        if text.contains(char::is_control) {
            return wrong(field, "has a control character; leave it out".to_owned());
        }
    }
    for (place, item) in wire.tokens.iter().enumerate() {
        if !CLASSES.contains(&item.name.as_str()) {
            return wrong(
                "tokens",
                format!("has the class {:?}; use one of {}", item.name, CLASSES.join(", ")),
            );
        }
        if wire.tokens[..place].iter().any(|earlier| earlier.name == item.name) {
            return wrong("tokens", format!("has the class {} twice", item.name));
        }
    }
    for (field, count) in [("fees", wire.fees.len()), ("factors", wire.factors.len())] {
        if count > ITEMS_MAX {
            return wrong(field, format!("are {count}; at most {ITEMS_MAX} are allowed"));
        }
    }
    if wire.status > STATUS_MAX {
        return wrong("status", format!("is {}, which is no HTTP status", wire.status));
    }
    let bytes = wire.encode_to_vec();
    Details::new(&bytes).ok_or_else(|| too_large(bytes.len()))
}

fn too_large(bytes: usize) -> FieldError {
    FieldError::new("details", format!("have {bytes} bytes; at most {DETAILS_BYTES_MAX} are allowed"))
}

/// As [`check_details`], for an encoded message. Unknown fields are dropped.
pub fn read_details(bytes: &[u8]) -> Result<Details, FieldError> {
    if bytes.len() > DETAILS_BYTES_MAX {
        return Err(too_large(bytes.len()));
    }
    let wire = v1::UsageDetails::decode(bytes);
    checked(wire.map_err(|error| FieldError::new("details", format!("cannot be read: {error}")))?)
}

/// The details in a field of a request.
pub(crate) fn optional_details(wire: Option<&v1::UsageDetails>) -> Result<Details, FieldError> {
    wire.map_or(Ok(Details::NONE), check_details)
}

/// Details of a stored command. They were checked when they entered the cluster.
pub(crate) fn decode_details(bytes: &[u8]) -> Result<Details, FieldError> {
    Details::new(bytes).ok_or_else(|| too_large(bytes.len()))
}

impl v1::UsageDetails {
    /// The message in checked details. `None`: they are empty.
    pub fn of(details: &Details) -> Option<v1::UsageDetails> {
        (!details.is_empty()).then(|| v1::UsageDetails::decode(details.as_bytes()).ok()).flatten()
    }
}

/// Details with the tokens of a request. With a price, [`cost_of`] them is [`Price::cost`].
pub fn priced(price: Option<&Price>, tokens: TokenClasses, service_tier: Option<&str>) -> v1::UsageDetails {
    let percent =
        service_tier.zip(price).and_then(|(tier, price)| Some((tier, *price.service_tiers.get(tier)?)));
    let prices = price.map(|price| {
        let price = price.above.range(..tokens.prompt()).next_back().map_or(price, |(_, price)| price);
        let Price {
            input,
            output,
            cached,
            reasoning,
            cache_write,
            cache_write_hour,
            audio_input,
            audio_output,
            ..
        } = *price;
        [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output]
    });
    let TokenClasses {
        input,
        output,
        cached,
        reasoning,
        cache_write,
        cache_write_hour,
        audio_input,
        audio_output,
    } = tokens;
    let counts = [input, output, cached, reasoning, cache_write, cache_write_hour, audio_input, audio_output];
    let item = |class: usize| v1::UsageItem {
        name: CLASSES[class].to_owned(),
        quantity: counts[class],
        price: prices.map(|prices| prices[class]),
    };
    v1::UsageDetails {
        tokens: (0..CLASSES.len()).filter(|class| counts[*class] > 0).map(item).collect(),
        factors: Vec::from_iter(
            percent.map(|(tier, percent)| v1::UsageFactor { name: tier.to_owned(), percent }),
        ),
        ..Default::default()
    }
}

/// The cost that follows from the prices in the details, at most `u64::MAX`. `None`: an item has no price.
pub fn cost_of(details: &v1::UsageDetails) -> Option<u64> {
    let (mut sum, mut per) = (0_u128, u128::from(TOKENS_PER_PRICE));
    for item in details.tokens.iter().chain(&details.fees) {
        sum = sum.saturating_add(u128::from(item.quantity) * u128::from(item.price?));
    }
    for factor in &details.factors {
        (sum, per) = (sum.saturating_mul(factor.percent.into()), per.saturating_mul(100));
    }
    Some(u64::try_from(sum.div_ceil(per)).unwrap_or(u64::MAX))
}
