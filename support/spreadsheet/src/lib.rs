//! Reads CSV files, numbers and days as spreadsheets save them.

mod cells;
mod decimal;

use csv::{ReaderBuilder, Trim};
use encoding_rs::WINDOWS_1252;

pub use cells::{DateFormat, NumberFormat, parse_scaled, split_currency};
pub use csv::StringRecord;
pub use decimal::Decimal;

/// The characters that may stand between cells.
pub const SEPARATORS: [u8; 4] = *b",;\t|";

/// The text of a file in UTF-8, in UTF-16, or in Windows-1252, which Excel uses for plain CSV in western countries.
///
/// # Errors
/// The file is no text. The message says what to do.
pub fn decode(bytes: &[u8]) -> Result<String, String> {
    if bytes.starts_with(b"PK\x03\x04") {
        return Err("it is a workbook or an archive; save the sheet as CSV".to_owned());
    }
    match holdfast_config::decode(bytes.to_vec()) {
        Err(_) if !bytes.contains(&0) => Ok(WINDOWS_1252.decode_without_bom_handling(bytes).0.into_owned()),
        text => text,
    }
}

/// The lines with their numbers.
pub fn read_records(text: &str, separator: u8) -> impl Iterator<Item = (usize, StringRecord)> {
    let mut reader = ReaderBuilder::new();
    reader.delimiter(separator).has_headers(false).flexible(true).trim(Trim::All);
    // Text that is UTF-8 and may have lines of any length gives no errors.
    let records = reader.from_reader(text.as_bytes()).into_records().flatten();
    // The state is the byte offset up to which lines are counted, and the line number at that offset.
    records.scan((0, 1), move |(counted, line), record| {
        // The library counts neither skipped empty lines nor the line ends of old Macs.
        let from = record.position().map_or(0, |position| position.byte() as usize);
        let start = text.len() - text[from..].trim_start_matches(['\r', '\n']).len();
        *line += text[std::mem::replace(counted, start)..start]
            .replace("\r\n", "\n")
            .matches(['\r', '\n'])
            .count();
        Some((*line, record))
    })
}
