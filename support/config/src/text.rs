//! Reads the bytes of a file as text, and finds characters that look like others.

use encoding_rs::UTF_8;

/// The text of a file that a person has saved: UTF-8, or UTF-16 with a byte order mark. The mark itself is left out.
///
/// # Errors
/// The file has another encoding. The message says what to do.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let (text, encoding, is_damaged) = UTF_8.decode(&bytes);
    if is_damaged {
        let line = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default().split('\n').count();
        return Err(format!("line {line} is not {}: save the file as UTF-8", encoding.name()));
    }
    if text.contains('\0') {
        return Err("it has NUL characters, as UTF-16 without a byte order mark has; save it as UTF-8".into());
    }
    Ok(text.into_owned())
}

/// The text of a configuration file.
///
/// # Errors
/// As for [`decode`]. Also fails if TOML does not support the file's line endings.
pub fn from_bytes(bytes: Vec<u8>) -> Result<String, String> {
    let text = decode(bytes)?;
    if text.trim_ascii_end().contains('\r') && !text.contains('\n') {
        return Err("its lines end with CR only; save it with LF or CRLF".into());
    }
    Ok(text)
}

/// Finds a character that editors and web pages insert instead of a plain one. Returns a message that says what to type.
pub fn lookalike(text: &str) -> Option<String> {
    text.chars().find_map(|c| {
        let (name, plain) = match c {
            '\u{a0}' | '\u{202f}' | '\u{2007}' => ("a non-breaking space", "an ordinary space"),
            '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}' | '\u{feff}' => {
                ("an invisible character", "nothing in its place")
            }
            '“' | '”' | '„' | '«' | '»' | '＂' => ("a typographic quotation mark", "\""),
            '‘' | '’' | '‚' => ("a typographic quotation mark", "'"),
            '：' => ("a full-width colon", ":"),
            '，' => ("a full-width comma", ","),
            _ if c.is_whitespace() && !c.is_ascii() => ("an unusual space", "an ordinary space"),
            _ => return None,
        };
        Some(format!("has {name} (U+{:04X}); type {plain}", u32::from(c)))
    })
}
