//! Writes tables as CSV (RFC 4180).

use serde_json::Value;

/// The type of the text that [`table`] writes.
pub(super) const CONTENT_TYPE: &str = "text/csv; charset=utf-8";

/// A table with these columns. Each row has its cells under the columns' names.
pub(super) fn table(columns: &[&str], rows: &[Value]) -> String {
    let mut table = format!("{}\r\n", columns.join(","));
    for row in rows {
        let cells: Vec<String> =
            columns.iter().map(|column| row.get(*column).map_or_else(String::new, cell)).collect();
        table.push_str(&cells.join(","));
        table.push_str("\r\n");
    }
    table
}

fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => quote_text(text),
        // It begins with a brace, and has commas and quotes.
        Value::Object(_) => quote_text(&value.to_string()),
        value => value.to_string(),
    }
}

fn quote_text(text: &str) -> String {
    let mut cell = Vec::new();
    holdfast_proto::csv::put_text(&mut cell, text);
    String::from_utf8_lossy(&cell).into_owned()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;
    use serde_json::json;

    use super::*;

    fn row(tenant: &str, used: u64) -> Value {
        json!({"tenant": tenant, "used": used, "left": null})
    }

    /// The cells of a table, as a program reads them by RFC 4180.
    fn read(table: &str) -> Vec<Vec<String>> {
        let (mut rows, mut row, mut cell, mut is_quoted) = (Vec::new(), Vec::new(), String::new(), false);
        let mut chars = table.chars().peekable();
        while let Some(char) = chars.next() {
            match char {
                '"' if is_quoted && chars.peek() == Some(&'"') => cell.extend(chars.next()),
                '"' => is_quoted = !is_quoted,
                ',' if !is_quoted => row.push(std::mem::take(&mut cell)),
                '\r' if !is_quoted => {
                    assert_eq!(chars.next(), Some('\n'));
                    row.push(std::mem::take(&mut cell));
                    rows.push(std::mem::take(&mut row));
                }
                char => cell.push(char),
            }
        }
        assert!(row.is_empty() && cell.is_empty() && !is_quoted);
        rows
    }

    #[test]
    fn a_formula_stays_text_and_a_number_stays_a_number() {
        let rows = [row("=cmd|'/c calc'!A1", 5), row("a \"b\", c", u64::MAX)];
        let wanted =
            "tenant,used,left\r\n\"'=cmd|'/c calc'!A1\",5,\r\n\"a \"\"b\"\", c\",18446744073709551615,\r\n";
        assert_eq!(table(&["tenant", "used", "left"], &rows), wanted);
        for formula in ["=1", "+1", "-1", "@a", "\t=1", "\r=1", "＝1"] {
            assert_eq!(quote_text(formula), format!("\"'{formula}\""));
        }
        assert_eq!(quote_text("a;=1; \"+1;b-1"), "\"a;'=1; \"\"'+1;b-1\"");
    }

    #[test]
    fn random_names_are_read_back() {
        const CHARS: [char; 12] = ['=', '-', '"', ',', '\r', '\n', '\'', ';', ' ', 'a', 'é', '元'];
        let mut random = ChaCha8Rng::seed_from_u64(4180);
        for _ in 0..20_000 {
            let length = random.random_range(0..8_usize);
            let name: String = (0..length).map(|_| CHARS[random.random_range(0..CHARS.len())]).collect();
            let mut rows = read(&table(&["tenant", "used"], &[row(&name, 7), row("b", 8)]));
            for cell in rows[1][0].split(';') {
                assert!(!cell.trim_start_matches([' ', '"']).starts_with(['=', '-', '\r']), "{name:?}");
            }
            // Nothing else is added.
            rows[1][0].retain(|char| char != '\'');
            let wanted = name.replace('\'', "");
            assert_eq!(rows, [["tenant", "used"], [wanted.as_str(), "7"], ["b", "8"]]);
        }
    }
}
