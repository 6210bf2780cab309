//! A table gives back what was written, whatever the rows are.

#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use holdfast_ledger::{Amounts, ReservationId, Unit};
use holdfast_proto::field_writer::{FieldWriter, Nesting};
use holdfast_proto::usage::{FieldSet, field};
use rand::seq::{IndexedMutRandom, IndexedRandom};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::{Table, View};

/// Writes random fields. `shape` chooses the fields, and `values` what they hold. Values often repeat or follow earlier ones.
fn put_any(out: &mut impl FieldWriter, shape: &mut ChaCha8Rng, values: &mut ChaCha8Rng, depth: u32) {
    let near: u64 = values.random::<u64>() >> values.random_range(0..64);
    let name = format!("name-{}", values.random_range(0..20));
    let id = ReservationId(values.random());
    for _ in 0..shape.random_range(0..12 >> depth) {
        let field = *[2, 3, 10, 13, 19, 70, (1 << 29) - 1].choose(shape).unwrap();
        match shape.random_range(0..12) {
            0 => out.put_varint(field, *[0, 1, u64::MAX, 1 << 63, near].choose(values).unwrap()),
            1 => out.put_varint(field, near.wrapping_sub(values.random_range(0..300))),
            2 => out.put_fixed64(field, near),
            3 => out.put_bytes(field, [&name, &name, "", "other"].choose(values).unwrap().as_bytes()),
            4 => out.put_bytes(field, &values.random::<[u8; 32]>().repeat(values.random_range(0..6))),
            5 => out.put_id(field, id),
            6 => {
                let texts = [format!("{name}/{id}"), id.to_string(), name.clone()];
                out.put_text_with_id(field, texts.choose(values).unwrap().as_bytes(), id);
            }
            7 => out.put_amounts(field, &Amounts::NONE.with(Unit::Tokens, near).with(Unit::Requests, 0)),
            8 => {
                // The last three are malformed, or have a wire type without a form.
                let messages: [&[u8]; 5] =
                    [b"", b"\x0a\x02\x08\x07", b"\x0a\x01\x08", b"\x08\x01\x12\x05", b"\x0d1234"];
                out.put_encoded(field, messages.choose(values).unwrap(), Nesting::AMOUNTS);
            }
            9 => {
                // Texts of every short length that differ in one byte.
                let mut text = vec![0; values.random_range(1..20)];
                *text.choose_mut(values).unwrap() = values.random_range(0..2);
                out.put_bytes(field, &text);
            }
            _ => out.put_message(field, |out| put_any(out, shape, values, depth + 1)),
        }
    }
}

/// A table, and its rows in the wire format.
fn any_table(seed: u64) -> (Table, Vec<Vec<u8>>) {
    let mut dice = ChaCha8Rng::seed_from_u64(seed);
    let mut table = Table::default();
    let mut rows = Vec::new();
    let shapes = *[1, 4, 1_000].choose(&mut dice).unwrap();
    for _ in 0..*[1, 2, 3, 40, 300].choose(&mut dice).unwrap() {
        let shape = ChaCha8Rng::seed_from_u64(seed + dice.random_range(0..shapes));
        let values = ChaCha8Rng::seed_from_u64(dice.random());
        let mut row = Vec::new();
        put_any(&mut row, &mut shape.clone(), &mut values.clone(), 0);
        table.push(|out| put_any(out, &mut shape.clone(), &mut values.clone(), 0));
        rows.push(row);
    }
    (table, rows)
}

fn encode_rows(table: Table, fields: FieldSet) -> Vec<Vec<u8>> {
    let numbers = 0..table.row_count() as u64;
    let view = View::new(Arc::new(table), 0, fields);
    numbers.map(|number| view.encode_row(number, &mut Vec::new()).to_vec()).collect()
}

#[test]
fn any_rows_come_back_whole_and_in_part() {
    for seed in 0..60 {
        let (table, rows) = any_table(seed);
        let stored = table.encode().unwrap();
        assert!(stored.len() <= table.bytes() + 64, "seed {seed}");
        for fields in [FieldSet::ALL, FieldSet::BRIEF, FieldSet::of(&[field::USER, 70])] {
            let mut converted = Table::default();
            for row in &rows {
                converted.push_encoded(row, fields).unwrap();
            }
            let expected = encode_rows(converted, FieldSet::ALL);
            assert!(fields != FieldSet::ALL || expected == rows, "seed {seed}");
            assert_eq!(encode_rows(table.clone(), fields), expected, "seed {seed}");
            assert_eq!(encode_rows(Table::decode(&stored, fields).unwrap(), fields), expected, "seed {seed}");
        }

        let mut part = Table::decode(&stored, FieldSet::ALL).unwrap();
        let kept = rows.len() / 3..rows.len() / 2 + 1;
        part.keep_rows(kept.clone());
        let part = Table::decode(&part.encode().unwrap(), FieldSet::ALL).unwrap();
        assert_eq!(encode_rows(part, FieldSet::ALL), rows[kept], "seed {seed}");
    }
}

#[test]
fn a_group_has_only_equal_rows() {
    let fields = FieldSet::of(&[field::TENANT]);
    let mut saved = 0;
    for seed in 0..60 {
        let (table, _) = any_table(seed);
        let rows = encode_rows(table.clone(), fields);
        let groups = View::new(Arc::new(table), 0, fields).group(&Vec::from_iter(0..rows.len() as u64));
        for (row, group) in rows.iter().zip(&groups.of_rows) {
            assert_eq!(*row, rows[groups.firsts[*group as usize] as usize], "seed {seed}");
        }
        saved += rows.len() - groups.firsts.len();
    }
    assert!(saved > 1_000, "{saved}");
}

#[test]
fn wrong_bytes_cause_no_panic() {
    let mut dice = ChaCha8Rng::seed_from_u64(1);
    let mut refused = 0;
    for (table, _) in (0..40).map(any_table).filter(|(table, _)| table.row_count() < 100) {
        let stored = table.encode().unwrap();
        for _ in 0..40 {
            let mut wrong = stored.clone();
            let within = if dice.random() { stored.len() } else { stored.len().min(60) };
            wrong[dice.random_range(0..within)] = dice.random();
            match Table::decode(&wrong, FieldSet::ALL) {
                Some(table) => drop(encode_rows(table, FieldSet::ALL)),
                None => refused += 1,
            }
        }
    }
    assert!(refused > 100, "{refused}");
}
