//! Encodes a table for a block, and decodes some of its columns. The first part is the *layout*: the columns, the shapes, and the shape
//! of each row. One part follows for each column that has values. node/FORMATS.md describes the bytes.

use std::io;

use holdfast_proto::usage::FieldSet;

use super::bases::choose_bases;
use super::packing::{Part, put_numbers, put_part, take_numbers};
use super::{Column, Form, Key, ROOT, Row, Table, Texts};
use crate::storage::limits::USAGE_BLOCK_BYTES_MAX;

/// The code of a text that equals that of the column's base.
const AS_BASE: u64 = 0;
/// The code of the next text in the column's dictionary. A higher code repeats an earlier one.
const NEW_TEXT: u64 = 1;
const FIRST_KNOWN_TEXT: u64 = 2;

/// No table has more values, rows or columns.
const COUNT_MAX: usize = USAGE_BLOCK_BYTES_MAX / 8;

/// No row has messages that are nested deeper.
const DEPTH_MAX: usize = 16;

/// How the values of one column are predicted.
#[derive(Clone, Copy)]
struct Prediction {
    column: usize,
    base: usize,
    is_text: bool,
}

impl Table {
    /// Its stored form.
    pub(in crate::storage::usage) fn encode(&self) -> io::Result<Vec<u8>> {
        let value_columns = self.list_value_columns();
        let bases = choose_bases(self, &value_columns);
        let mut out = Vec::new();
        let mut part = Vec::new();
        self.put_layout(&bases, &mut part);
        put_part(&part, &mut out)?;
        let mut codes = vec![(ROOT, 0); self.texts.ends.len()];
        for (column, mut differences) in (0..).zip(self.compute_differences(&value_columns, &bases)) {
            part.clear();
            match self.form(column) {
                Form::Message => continue,
                form if form.is_text() => {
                    put_texts(&self.texts, column, &mut differences, &mut codes, &mut part)
                }
                _ => put_numbers(&differences, &mut part),
            }
            put_part(&part, &mut out)?;
        }
        Ok(out)
    }

    fn put_layout(&self, bases: &[u32], out: &mut Vec<u8>) {
        let mut put = |numbers: &mut dyn Iterator<Item = u32>| {
            put_numbers(&Vec::from_iter(numbers.map(u64::from)), out)
        };
        put(&mut self.columns[1..].iter().map(|column| column.parent));
        put(&mut self.columns[1..].iter().map(|column| column.key.0));
        put(&mut bases[1..].iter().copied());
        put(&mut self.shapes.iter().map(|shape| shape.len() as u32));
        put(&mut self.shapes.iter().flatten().copied());
        put(&mut self.rows.iter().map(|row| row.shape));
    }

    fn list_predictions(&self, value_columns: &[Vec<u32>], bases: &[u32]) -> Vec<Vec<Prediction>> {
        let predict = |column: &u32| Prediction {
            column: *column as usize,
            base: bases[*column as usize] as usize,
            is_text: self.form(*column).is_text(),
        };
        value_columns.iter().map(|columns| columns.iter().map(predict).collect()).collect()
    }

    /// For each column, how many values it has.
    fn count_values(&self, value_columns: &[Vec<u32>]) -> Vec<usize> {
        let mut rows_by_shape = vec![0; self.shapes.len()];
        for row in &self.rows {
            rows_by_shape[row.shape as usize] += 1;
        }
        let mut counts = vec![0; self.columns.len()];
        for (columns, rows) in value_columns.iter().zip(rows_by_shape) {
            for column in columns {
                counts[*column as usize] += rows;
            }
        }
        counts
    }

    /// For each column, how its values differ from their predictions. A text that differs keeps its number.
    fn compute_differences(&self, value_columns: &[Vec<u32>], bases: &[u32]) -> Vec<Vec<u64>> {
        let predictions = self.list_predictions(value_columns, bases);
        let mut differences: Vec<Vec<u64>> =
            self.count_values(value_columns).into_iter().map(Vec::with_capacity).collect();
        let mut latest = vec![0; self.columns.len()];
        for row in &self.rows {
            for (&Prediction { column, base, is_text }, &value) in
                predictions[row.shape as usize].iter().zip(self.values_from(*row))
            {
                let predicted = if is_text && value != latest[base] { 0 } else { latest[base] };
                differences[column].push(value.wrapping_sub(predicted));
                latest[column] = value;
            }
        }
        differences
    }

    /// Reads the columns of these fields, and their bases. `None`: the bytes are malformed.
    pub(in crate::storage::usage) fn decode(mut bytes: &[u8], fields: FieldSet) -> Option<Table> {
        let (mut table, bases) = read_layout(&Part::take(&mut bytes)?.read()?)?;
        let mut is_needed = table.mark_columns(fields);
        for mut column in 0..is_needed.len() {
            while is_needed[column] && !is_needed[bases[column] as usize] {
                column = bases[column] as usize;
                is_needed[column] = true;
            }
        }
        for shape in &mut table.shapes {
            shape.retain(|column| is_needed[*column as usize]);
        }
        let value_columns = table.list_value_columns();
        let counts = table.count_values(&value_columns);
        let value_count = Some(counts.iter().sum()).filter(|count| *count <= COUNT_MAX)?;

        let mut differences = vec![Vec::new(); counts.len()];
        for (column, count) in counts.into_iter().enumerate() {
            let form = table.form(column as u32);
            if form == Form::Message {
                continue;
            }
            let part = Part::take(&mut bytes)?;
            if is_needed[column] {
                let part = part.read()?;
                let mut rest = part.as_slice();
                differences[column] =
                    take_numbers(&mut rest, count).filter(|numbers| numbers.len() == count)?;
                if form.is_text() {
                    take_texts(rest, &mut differences[column], &mut table.texts)?;
                }
            }
        }
        table.values.reserve_exact(value_count);
        table.restore_values(&table.list_predictions(&value_columns, &bases), &differences);
        Some(table)
    }

    /// The reverse of [`Table::compute_differences`].
    fn restore_values(&mut self, predictions: &[Vec<Prediction>], differences: &[Vec<u64>]) {
        let mut differences: Vec<_> = differences.iter().map(|column| column.iter()).collect();
        let mut latest = vec![0_u64; self.columns.len()];
        for row in &mut self.rows {
            row.start = self.values.len() as u32;
            self.values.extend(predictions[row.shape as usize].iter().map(
                |&Prediction { column, base, is_text }| {
                    let difference = differences[column].next().copied().unwrap_or(0);
                    let predicted = if is_text && difference != AS_BASE { 0 } else { latest[base] };
                    latest[column] = predicted.wrapping_add(difference);
                    latest[column]
                },
            ));
        }
    }
}

/// Returns a table without values, and the base of each column.
fn read_layout(mut bytes: &[u8]) -> Option<(Table, Vec<u32>)> {
    let mut take = || -> Option<Vec<u32>> {
        take_numbers(&mut bytes, COUNT_MAX)?.into_iter().map(|number| u32::try_from(number).ok()).collect()
    };
    let [parents, keys, bases, shape_lengths, shape_columns, row_shapes] =
        [take()?, take()?, take()?, take()?, take()?, take()?];
    let mut table = Table::default();
    let mut depths = vec![0];
    for (parent, key) in parents.into_iter().zip(keys) {
        depths.push(Some(depths.get(parent as usize)? + 1).filter(|depth| *depth <= DEPTH_MAX)?);
        table.columns.push(Column { parent, key: Key(key) });
    }
    let mut rest = shape_columns.as_slice();
    for length in shape_lengths {
        table.shapes.push(rest.split_off(..length as usize)?.to_vec());
    }
    table.rows = row_shapes.into_iter().map(|shape| Row { shape, start: 0 }).collect();
    let bases = [vec![ROOT], bases].concat();
    let is_valid = bases.len() == table.columns.len()
        && bases.iter().chain(&shape_columns).all(|column| (*column as usize) < table.columns.len())
        && table.rows.iter().all(|row| (row.shape as usize) < table.shapes.len());
    is_valid.then_some((table, bases))
}

/// Appends a column of texts: a code for each value, and then its dictionary. `codes` has for each of the table's texts the last column
/// that had it, and its code there.
fn put_texts(texts: &Texts, column: u32, numbers: &mut [u64], codes: &mut [(u32, u32)], out: &mut Vec<u8>) {
    let mut dictionary = Vec::new();
    for number in numbers.iter_mut().filter(|number| **number != AS_BASE) {
        let (last_column, code) = &mut codes[*number as usize];
        if *last_column == column {
            *number = (*code).into();
        } else {
            *last_column = column;
            *code = FIRST_KNOWN_TEXT as u32 + dictionary.len() as u32;
            dictionary.push(texts.get(*number));
            *number = NEW_TEXT;
        }
    }
    put_numbers(numbers, out);
    put_numbers(&Vec::from_iter(dictionary.iter().map(|text| text.len() as u64)), out);
    for text in dictionary {
        out.extend_from_slice(text);
    }
}

/// Adds a column's dictionary to the table's texts, and replaces the column's codes with their numbers.
fn take_texts(mut bytes: &[u8], codes: &mut [u64], texts: &mut Texts) -> Option<()> {
    let first = texts.ends.len() as u64;
    for length in take_numbers(&mut bytes, codes.len())? {
        texts.push(bytes.split_off(..usize::try_from(length).ok()?)?);
    }
    let mut next = first;
    for code in codes {
        match *code {
            AS_BASE => {}
            NEW_TEXT => {
                *code = next;
                next += 1;
            }
            known => *code = first.wrapping_add(known - FIRST_KNOWN_TEXT),
        }
    }
    (texts.bytes.len() <= USAGE_BLOCK_BYTES_MAX).then_some(())
}
