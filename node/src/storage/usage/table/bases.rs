//! Chooses the *base* of each column: the column whose latest value predicts it best. Only the difference is stored. So the tenant in a
//! leg costs nothing, and a time only its distance from another time.
//!
//! Any choice gives the same rows back. A few rows decide, because trying all would take longer than the rest of the writing.

use std::cmp::Reverse;

use super::{ROOT, Row, Table};

/// How many rows decide.
const SAMPLES: usize = 16;

/// The most earlier columns that are tried. It bounds the time for rows with very many legs.
const CANDIDATES_MAX: usize = 64;

/// The values of a sampled row, and those of the previous row with the same shape.
struct Sample<'a> {
    values: &'a [u64],
    previous: &'a [u64],
}

/// The base of each column. `ROOT` stands for none, and a column's own number for its previous value.
pub(super) fn choose_bases(table: &Table, value_columns: &[Vec<u32>]) -> Vec<u32> {
    let mut rows_by_shape: Vec<(&Vec<u32>, Vec<Row>)> =
        value_columns.iter().map(|columns| (columns, Vec::new())).collect();
    for row in &table.rows {
        rows_by_shape[row.shape as usize].1.push(*row);
    }
    // A column's most frequent shape decides.
    rows_by_shape.sort_by_key(|(_, rows)| Reverse(rows.len()));
    let mut bases: Vec<Option<u32>> = vec![None; table.columns.len()];
    for (columns, rows) in rows_by_shape {
        if columns.iter().all(|column| bases[*column as usize].is_some()) {
            continue;
        }
        let samples: Vec<Sample<'_>> = rows
            .array_windows()
            .step_by(rows.len().div_ceil(SAMPLES).max(1))
            .map(|[previous, row]| Sample {
                values: table.values_from(*row),
                previous: table.values_from(*previous),
            })
            .collect();
        // The earlier columns whose values vary, with their positions in the row.
        let mut candidates: Vec<(usize, u32)> = Vec::new();
        for (position, column) in columns.iter().copied().enumerate() {
            if samples.iter().all(|sample| sample.values[position] == samples[0].values[position]) {
                continue;
            }
            let is_text = table.form(column).is_text();
            let of_same_type =
                candidates.iter().copied().filter(|(_, other)| table.form(*other).is_text() == is_text);
            bases[column as usize].get_or_insert_with(|| {
                if is_text {
                    choose_for_text(&samples, position, of_same_type)
                } else {
                    choose_for_number(&samples, (position, column), of_same_type)
                }
            });
            if candidates.len() < CANDIDATES_MAX {
                candidates.push((position, column));
            }
        }
        for column in columns {
            bases[*column as usize].get_or_insert(ROOT);
        }
    }
    bases.into_iter().map(|base| base.unwrap_or(ROOT)).collect()
}

/// The first column that has the same text in most rows.
fn choose_for_text(
    samples: &[Sample<'_>],
    position: usize,
    mut candidates: impl Iterator<Item = (usize, u32)>,
) -> u32 {
    let is_mostly_equal = |(other, _): &(usize, u32)| {
        2 * samples.iter().filter(|sample| sample.values[position] == sample.values[*other]).count()
            > samples.len()
    };
    candidates.find(is_mostly_equal).map_or(ROOT, |(_, column)| column)
}

/// The first choice whose differences need the fewest bits.
fn choose_for_number(
    samples: &[Sample<'_>],
    (position, column): (usize, u32),
    candidates: impl Iterator<Item = (usize, u32)>,
) -> u32 {
    let simple = [
        (count_bits(samples, position, |_| 0), ROOT),
        (count_bits(samples, position, |sample| sample.previous[position]), column),
    ];
    let earlier =
        candidates.map(|(other, base)| (count_bits(samples, position, |sample| sample.values[other]), base));
    simple.into_iter().chain(earlier).min_by_key(|(bits, _)| *bits).map_or(ROOT, |(_, base)| base)
}

/// Estimates the cost of the differences from a prediction, by how much they vary from one sample to the next.
fn count_bits(samples: &[Sample<'_>], position: usize, predict: impl Fn(&Sample<'_>) -> u64) -> u32 {
    let difference = |sample: &Sample<'_>| sample.values[position].wrapping_sub(predict(sample));
    let bits = |[one, next]: &[Sample<'_>; 2]| {
        difference(next).wrapping_sub(difference(one)).cast_signed().unsigned_abs().bit_width()
    };
    samples.array_windows().map(bits).sum()
}
