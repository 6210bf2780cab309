//! Reads the bytes of a file as text, and finds characters that look like others.

/// The text of a file that a person has saved: UTF-8, or UTF-16 with a byte order mark. The mark itself is left out.
///
/// # Errors
/// The file has another encoding. The message says what to do.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let text = match bytes.get(..2) {
        Some(b"\xff\xfe") => from_utf16(&bytes[2..], u16::from_le_bytes)?,
        Some(b"\xfe\xff") => from_utf16(&bytes[2..], u16::from_be_bytes)?,
        _ => from_utf8(bytes)?,
    };
    if text.contains('\0') {
        return Err("it has NUL characters, as UTF-16 without a byte order mark has; save it as UTF-8".into());
    }
    Ok(text)
}

fn from_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let units = bytes.chunks(2).map(|pair| match pair {
        [one, other] => unit([*one, *other]),
        // An incomplete UTF-16 code unit becomes an unpaired surrogate, which is an error.
        _ => 0xd800,
    });
    let text: Result<String, _> = char::decode_utf16(units).collect();
    text.map_err(|_| "it is damaged UTF-16; save it as UTF-8".into())
}

fn from_utf8(bytes: Vec<u8>) -> Result<String, String> {
    let text = String::from_utf8(bytes).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let line = before.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("line {line} is not UTF-8: save the file as UTF-8")
    })?;
    Ok(text.strip_prefix('\u{feff}').map(str::to_owned).unwrap_or(text))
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
