//! Reads a body in one pass: checks that it is JSON, finds its fields, and makes an [`Outline`] of each.
//!
//! This only saves time. It gives up on all that is wrong or unusual, and then serde_json reads the body and words the error. So
//! it may accept only what serde_json accepts, with the same result. `tests.rs` compares both.

use std::borrow::Cow;
use std::ops::Range;

use super::strings;
use crate::limits::BODY_FIELDS_MAX;
use crate::llm::size::{MEDIA_TYPE_FIELD, ObjectSize, Size};

/// The keys whose values are ids of files.
pub(crate) const FILE_IDS: [&str; 2] = ["file_id", "file_ids"];

/// The keys whose values are ids of other objects in a provider's account, each with the kind of object.
pub(crate) const OBJECT_IDS: [(&str, &str); 2] =
    [("vector_store_ids", "Vector store"), ("skill_id", "Skill")];

/// Whether a member may have the address of a document, a sound or a video. `parent` is the key of its object.
pub(crate) fn is_address_member(parent: &str, key: &str) -> bool {
    matches!((parent, key), ("source" | "video_url" | "audio_url", "url") | (_, "file_url" | "file_data"))
        || is_picture_address_member(parent, key)
}

/// Whether a member is meant for the address of a picture.
pub(crate) fn is_picture_address_member(parent: &str, key: &str) -> bool {
    matches!((parent, key), ("image_url", "url") | (_, "image_url"))
}

/// Levels of lists and objects in a field. serde_json measures up to 127.
const DEPTH_MAX: usize = 100;

/// The longest number, and the most digits of its exponent. serde_json refuses to measure numbers beyond 1e308.
const NUMBER_BYTES_MAX: usize = 100;
const EXPONENT_DIGITS_MAX: usize = 2;

/// Members in all outlines of a body. They take 1 MiB.
const MEMBERS_MAX: usize = 1 << 16;

/// What the gateway needs to know of a value, so that it need not read it again.
#[derive(Debug)]
pub(super) struct Outline {
    /// Its size as a part of a prompt.
    pub(super) size: Size,
    /// Whether an object at any depth has one of the keys [`FILE_IDS`] or [`OBJECT_IDS`].
    pub(super) has_file_id: bool,
    /// False if it certainly has no address of a document.
    pub(super) may_have_address: bool,
    /// The members of the value if it is an object, or of the objects in it if it is a list. `None`: not known.
    members: Option<Vec<Member>>,
}

/// Positions in the text of the outlined value. The name is without its quotes, and has no escapes.
#[derive(Debug)]
struct Member {
    name: Range<u32>,
    value: Range<u32>,
}

impl Outline {
    /// The values of the members with this name, in the order of `text`, which is the outlined value. `None`: not known.
    pub(super) fn values_of<'a>(&self, text: &'a str, name: &str) -> Option<impl Iterator<Item = &'a str>> {
        let part = |range: &Range<u32>| &text[range.start as usize..range.end as usize];
        let has_name = move |member: &&Member| member.name.len() == name.len() && part(&member.name) == name;
        Some(self.members.as_ref()?.iter().filter(has_name).map(move |member| part(&member.value)))
    }
}

/// The fields of an object, in the order of the text: name, value and outline.
pub(super) fn fields(text: &str) -> Option<Vec<(Cow<'_, str>, &str, Outline)>> {
    let mut scan = Scan::new(text);
    let mut fields = Vec::new();
    scan.take(b'{')?;
    scan.items(b'}', |scan| {
        let name = scan.name()?;
        let (value, outline) = scan.read_with_outline()?;
        fields.push((name, value, outline));
        (fields.len() <= BODY_FIELDS_MAX).then_some(())
    })?;
    scan.peek().is_none().then_some(fields)
}

/// The outline of a value that has no white space around it.
pub(super) fn outline(text: &str) -> Option<Outline> {
    let (value, outline) = Scan::new(text).read_with_outline()?;
    (value.len() == text.len()).then_some(outline)
}

struct Scan<'a> {
    text: &'a str,
    at: usize,
    /// Where the value begins that is being outlined.
    start: usize,
    /// Its members so far.
    members: Option<Vec<Member>>,
    members_left: usize,
    has_file_id: bool,
    may_have_address: bool,
}

/// Where a value is in the outlined one.
#[derive(Clone, Copy)]
struct Level {
    depth: usize,
    /// Whether the members of an object at this level belong to the outline.
    is_outer: bool,
}

impl<'a> Scan<'a> {
    fn new(text: &'a str) -> Self {
        Scan {
            text,
            at: 0,
            start: 0,
            members: None,
            members_left: MEMBERS_MAX,
            has_file_id: false,
            may_have_address: false,
        }
    }

    fn read_with_outline(&mut self) -> Option<(&'a str, Outline)> {
        self.peek()?;
        self.start = self.at;
        self.members = Some(Vec::new());
        let size = self.value("", Level { depth: 0, is_outer: true })?;
        Some((
            &self.text[self.start..self.at],
            Outline {
                size,
                has_file_id: std::mem::take(&mut self.has_file_id),
                may_have_address: std::mem::take(&mut self.may_have_address),
                members: self.members.take(),
            },
        ))
    }

    /// Reads the value of the member `name`, or an item of a list if `name` is empty.
    fn value(&mut self, name: &str, level: Level) -> Option<Size> {
        let depth = level.depth + 1;
        match self.peek()? {
            b'"' => {
                let (written, length) = self.string()?;
                Size::from_string(name, length, || decode_string(written, length))
            }
            b'{' if depth <= DEPTH_MAX => self.object(name, Level { depth, ..level }),
            b'[' if depth <= DEPTH_MAX => {
                let mut size = Size::default();
                let level = Level { depth, is_outer: depth == 1 };
                self.at += 1;
                self.items(b']', |scan| scan.value("", level).map(|item| size.add(item)))?;
                Some(size)
            }
            b't' => self.word("true").then_some(Size::NUMBER),
            b'f' => self.word("false").then_some(Size::NUMBER),
            b'n' => self.word("null").then_some(Size::default()),
            _ => self.number().map(|()| Size::NUMBER),
        }
    }

    /// Reads an object that is the value of the member `parent`.
    fn object(&mut self, parent: &str, level: Level) -> Option<Size> {
        let mut size = ObjectSize::default();
        self.at += 1;
        self.items(b'}', |scan| {
            scan.peek()?;
            let name_start = scan.at + 1;
            let name = scan.name()?;
            scan.has_file_id |=
                FILE_IDS.contains(&name.as_ref()) || OBJECT_IDS.iter().any(|(key, _)| *key == name);
            let first = scan.peek()?;
            scan.may_have_address |= is_address_member(parent, &name)
                && !scan.rest().starts_with(b"\"data:")
                && !scan.rest().starts_with(b"{");
            let start = scan.at;
            let inner = scan.value(&name, Level { is_outer: false, ..level })?;
            size.add(&name, inner);
            if name == MEDIA_TYPE_FIELD {
                let written = &scan.text[start..scan.at];
                size.media_type = match first {
                    b'"' => Some(serde_json::from_str(written).ok()?),
                    // The estimator counts repeated names in these only once.
                    b'{' | b'[' => return None,
                    _ => None,
                };
            }
            if level.is_outer {
                let plain = matches!(name, Cow::Borrowed(_)).then(|| name_start..name_start + name.len());
                scan.note(plain, start..scan.at);
            }
            Some(())
        })?;
        Some(size.end())
    }

    /// Adds a member to the outline. `name`: `None` if it has escapes.
    fn note(&mut self, name: Option<Range<usize>>, value: Range<usize>) {
        let position = |at: usize| u32::try_from(at - self.start).ok();
        let range = |range: Range<usize>| Some(position(range.start)?..position(range.end)?);
        let member = || Some(Member { name: range(name?)?, value: range(value)? });
        match (member(), &mut self.members) {
            (Some(member), Some(members)) if self.members_left > 0 => {
                members.push(member);
                self.members_left -= 1;
            }
            _ => self.members = None,
        }
    }

    /// Reads items with commas between them, and the byte `end`.
    fn items(&mut self, end: u8, mut item: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        if self.take(end).is_some() {
            return Some(());
        }
        loop {
            item(self)?;
            if self.take(b',').is_none() {
                return self.take(end);
            }
        }
    }

    /// Reads the name of a member, and the colon.
    fn name(&mut self) -> Option<Cow<'a, str>> {
        self.peek().filter(|byte| *byte == b'"')?;
        let (written, length) = self.string()?;
        self.take(b':')?;
        decode_string(written, length)
    }

    /// Reads a string from its opening quote. Returns it as it is written, and its decoded length.
    fn string(&mut self) -> Option<(&'a str, usize)> {
        let (end, length) = strings::measure(self.text.as_bytes(), self.at + 1)?;
        let start = std::mem::replace(&mut self.at, end + 1);
        Some((&self.text[start..self.at], length))
    }

    fn number(&mut self) -> Option<()> {
        let start = self.at;
        self.word("-");
        let mut is_right = self.word("0") || self.digits() > 0;
        if self.word(".") {
            is_right &= self.digits() > 0;
        }
        if self.word("e") || self.word("E") {
            let _ = self.word("+") || self.word("-");
            is_right &= (1..=EXPONENT_DIGITS_MAX).contains(&self.digits());
        }
        (is_right && self.at - start <= NUMBER_BYTES_MAX).then_some(())
    }

    fn digits(&mut self) -> usize {
        let count = self.rest().iter().take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        count
    }

    /// Reads this text if it comes next, without white space before it.
    fn word(&mut self, word: &str) -> bool {
        let is_next = self.rest().starts_with(word.as_bytes());
        self.at += if is_next { word.len() } else { 0 };
        is_next
    }

    /// Reads this byte if it comes next.
    fn take(&mut self, wanted: u8) -> Option<()> {
        (self.peek()? == wanted).then(|| self.at += 1)
    }

    /// Skips white space, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        loop {
            match *self.text.as_bytes().get(self.at)? {
                b' ' | b'\n' | b'\r' | b'\t' => self.at += 1,
                byte => return Some(byte),
            }
        }
    }

    fn rest(&self) -> &'a [u8] {
        &self.text.as_bytes()[self.at..]
    }
}

/// The text of a string that is written with its quotes. Every escape is longer than its character.
fn decode_string(written: &str, length: usize) -> Option<Cow<'_, str>> {
    if written.len() == length + 2 {
        Some(Cow::Borrowed(&written[1..=length]))
    } else {
        serde_json::from_str(written).ok().map(Cow::Owned)
    }
}
