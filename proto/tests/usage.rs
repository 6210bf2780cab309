//! Details, filters and the stored form of the usage record's rows.

use std::sync::Arc;

use holdfast_ledger::command::Correct;
use holdfast_ledger::plan::{Price, TokenClasses};
use holdfast_ledger::rules::RULES_VERSION_FIRST;
use holdfast_ledger::usage::{Change, Content, Row, RowLeg};
use holdfast_ledger::{Amounts, Command, Unit};
use holdfast_proto::log::{decode_entry, encode_entry};
use holdfast_proto::usage::{self, RowContext, Selector};
use holdfast_proto::v1;
use prost::Message;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::support::Random;

fn text(random: &mut ChaCha8Rng, most: usize) -> String {
    let parts = [
        "tenant", "cost", "at", "kind", "=", "!", ">", "<", ",", "\\", ".", "-", "0", "9", " ", "é", "\n",
        "\0", "input",
    ];
    (0..random.random_range(0..most)).map(|_| parts[random.random_range(0..parts.len())]).collect()
}

fn any_details(random: &mut ChaCha8Rng) -> v1::UsageDetails {
    let most = [2, 3, 200][random.random_range(0..3)];
    let mut items = |count: usize| -> Vec<_> {
        let item = |_| v1::UsageItem {
            name: text(random, most),
            quantity: random.random::<u32>().into(),
            price: Some(7),
        };
        (0..count).map(item).collect()
    };
    let (tokens, fees) = (items(most % 2 * 3), items(most / 4));
    let [gateway, model, upstream, provider_id, trace_id] = [(); 5].map(|()| text(random, most));
    let status = random.random_range(0..1_100);
    v1::UsageDetails {
        gateway,
        model,
        upstream,
        provider_id,
        trace_id,
        status,
        tokens,
        fees,
        price_generation: (status % 3).into(),
        ..Default::default()
    }
}

#[test]
fn cleaned_details_pass_the_check_and_good_ones_stay() {
    let (mut random, mut good) = (ChaCha8Rng::seed_from_u64(1), 0);
    for _ in 0..2_000 {
        let said = any_details(&mut random);
        let cleaned = usage::details(said.clone());
        assert_eq!(usage::read_details(cleaned.as_bytes()), Ok(cleaned.clone()));
        match usage::check_details(&said) {
            Ok(checked) => (good += 1, assert_eq!(checked, cleaned)).1,
            Err(error) => assert!(
                error.field.starts_with("details") && cleaned.as_bytes() != said.encode_to_vec(),
                "{error}"
            ),
        }
        let command = Command::Correct(Correct {
            details: cleaned,
            ..Correct::new(holdfast_ledger::ReservationId(1), "op".parse().unwrap(), Amounts::NONE)
        });
        assert_eq!(decode_entry(encode_entry(1, &[], [&command]), 1, 1).unwrap().1, [command]);
    }
    assert!(good > 0);
}

#[test]
fn the_arithmetic_in_the_details_gives_the_booked_cost() {
    let mut random = ChaCha8Rng::seed_from_u64(2);
    for _ in 0..2_000 {
        let [input, output, cached, reasoning, a, b, c, d] =
            [(); 8].map(|()| random.random_range(0..3_000_000));
        let long = Price { input: 2 * input, output, ..Price::default() };
        let (above, service_tiers) = ([(3_000_000, long)].into(), [("flex".to_owned(), 35)].into());
        let price = Price { input, output, cached, reasoning, above, service_tiers, ..Price::default() };
        let tokens = TokenClasses {
            input: a,
            output: b,
            cached: c,
            reasoning: d,
            audio_output: 1,
            ..TokenClasses::default()
        };
        for tier in [None, Some("flex"), Some("other")] {
            assert_eq!(
                usage::cost_of(&usage::priced(Some(&price), tokens, tier)),
                Some(price.cost(tokens, tier))
            );
        }
        assert_eq!(usage::cost_of(&usage::priced(None, tokens, None)), None);
    }
}

#[test]
fn filters_are_read_as_people_write_them() {
    let cost = |amount| Some(v1::Amounts::from(Amounts::NONE.with(Unit::Micros, amount)));
    let labels = vec![v1::Label { name: "cost-centre".into(), value: "a,b".into() }];
    let row = v1::UsageRow {
        tenant: "acme".into(),
        labels,
        returned: cost(250_000),
        at_ms: 1_000,
        ..Default::default()
    };
    let admits = |text| Selector::new(&[usage::parse_filter(text).unwrap()]).unwrap().admits(&row);
    for text in [
        "tenant = other, acme",
        "user=",
        "user!=ada",
        r"cost-centre=a\,b",
        "cost=-0.25",
        "cost<=-.2",
        "at>=1970-01-01T00:00:01Z",
    ] {
        assert!(admits(text), "{text}");
    }
    for text in ["tenant!=acme", "label:tenant2=acme", "cost-centre=a,b", "cost>=0", "tokens<=5", "at<=999"] {
        assert!(!admits(text), "{text}");
    }
    for text in [
        "tenant",
        "=a",
        "tenant>=a",
        "cost=1e3",
        "cost=0.0000001",
        "cost=-",
        "tokens>=1,2",
        "kind=settled",
        "at>=today",
    ] {
        assert_eq!(usage::parse_filter(text).unwrap_err().field, "filter", "{text}");
    }
    let mut random = ChaCha8Rng::seed_from_u64(3);
    for _ in 0..20_000 {
        if let Ok(filter) = usage::parse_filter(&text(&mut random, 6)) {
            Selector::new(&[filter]).unwrap().admits(&row);
        }
    }
}

#[test]
fn a_stored_row_is_a_message() {
    let (mut random, mut other) = (Random::new(4), ChaCha8Rng::seed_from_u64(4));
    for number in 1..1_000 {
        let receipt = Arc::new(random.receipt());
        let change = Change { used: random.amounts(), returned: random.amounts() };
        let details = usage::details(any_details(&mut other));
        let row = Row {
            number,
            revision: 3,
            content: Content::Ended(receipt.clone()),
            change,
            legs: 0..0,
            details,
        };
        let mut stored = Vec::new();
        usage::put_row(
            &mut stored,
            &row,
            None,
            RULES_VERSION_FIRST,
            &RowContext { record: 9, at_ms: 5, currency: Some("EUR"), legs: &[] },
        );
        let whole = usage::read_row(&stored, number, true).unwrap();
        assert_eq!(
            (whole.receipt.clone(), &whole.id),
            (Some(v1::Receipt::from(&*receipt)), &receipt.id.to_string())
        );
        assert_eq!(
            usage::read_row(&stored, number, false).unwrap(),
            v1::UsageRow { receipt: None, ..whole.clone() }
        );
    }
}

#[test]
fn the_stored_bytes_of_a_row_stay() {
    let head = "8901090000000000000078089001070810b001025a060a0408021003";
    check_stored_row(None, &format!("{head}6a190a090a016d1201742a01781002180120023003380440054806"));
    check_stored_row(Some(0), &format!("{head}6a1b0a090a016d1201742a017810021801200230033804400548065000"));
}

fn check_stored_row(withheld: Option<u64>, bytes: &str) {
    let subject = v1::LimitSubject {
        limit: "m".into(),
        tenant: Some("t".into()),
        model: Some("x".into()),
        ..Default::default()
    };
    let lineage = Arc::new((&subject).try_into().unwrap());
    let leg = RowLeg {
        lineage,
        unit: Unit::Tokens,
        epoch_start_ms: 1,
        generation: 2,
        change: -3,
        balance: 4,
        to_shard: 5,
        from_shard: 6,
        withheld,
    };
    let change = Change { used: Amounts::NONE, returned: Amounts::NONE.with(Unit::Tokens, 3) };
    let row = Row {
        number: 1,
        revision: 7,
        content: Content::Beginning { generation: 2 },
        change,
        legs: 0..1,
        details: Default::default(),
    };
    let mut stored = Vec::new();
    usage::put_row(
        &mut stored,
        &row,
        None,
        RULES_VERSION_FIRST,
        &RowContext { record: 9, at_ms: 8, currency: None, legs: &[leg] },
    );
    assert_eq!(hex::encode(&stored), bytes);
    let expected = v1::UsageLeg {
        subject: Some(subject),
        unit: v1::Unit::Tokens.into(),
        epoch_start_ms: 1,
        generation: 2,
        used: 0,
        returned: 3,
        balance: 4,
        to_shard: 5,
        from_shard: 6,
        withheld,
    };
    assert_eq!(usage::read_row(&stored, 1, true).unwrap().legs, [expected]);
}
