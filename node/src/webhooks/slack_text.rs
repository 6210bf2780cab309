//! Text for Slack in which users' names stay text: they mention nobody, make no link and format nothing.

/// Slack refuses a section of more than 3000 characters. A part that would pass this many bytes is left out.
const BYTES_MAX: usize = 2_900;

/// A longer name is cut, so that it leaves room for the amounts.
const NAME_BYTES_MAX: usize = 300;

/// Invisible. It splits `@here`, `#general`, `https://` and `a.com`, which chat servers find in plain text by themselves.
const SPLIT: char = '\u{200b}';

/// One message in two forms.
#[derive(Debug, Default)]
pub(super) struct Text {
    /// For a block with `verbatim`, in which Slack finds nothing by itself. Names can be copied from it.
    block: String,
    /// For the field `text`.
    plain: String,
}

impl Text {
    pub(super) fn block(&self) -> &str {
        self.block.trim_end()
    }

    pub(super) fn plain(&self) -> &str {
        self.plain.trim_end()
    }

    /// For chats that show `&lt;` as it is. Google Chat has mentions between `<` and `>` too, so similar characters replace them.
    pub(super) fn without_entities(&self) -> String {
        self.plain().replace("&lt;", "‹").replace("&gt;", "›").replace("&amp;", "&")
    }

    /// Adds words of this program or of the plan.
    pub(super) fn push_words(&mut self, words: &str) -> &mut Text {
        let words = escape(words);
        self.push(&words, &words)
    }

    /// As [`Text::push_words`].
    pub(super) fn with_words(mut self, words: &str) -> Text {
        self.push_words(words);
        self
    }

    /// Adds words in bold.
    pub(super) fn push_title(&mut self, words: &str) -> &mut Text {
        let words = escape(words);
        self.push(&format!("*{words}*"), &words)
    }

    /// Adds text that anybody may have chosen, as code on one line.
    pub(super) fn push_name(&mut self, name: &str) -> &mut Text {
        let mut block = String::new();
        let mut plain = String::new();
        for character in name.chars() {
            if block.len() >= NAME_BYTES_MAX {
                block.push('…');
                plain.push('…');
                break;
            }
            let shown = match character {
                '`' => '\'',
                // These begin a line or turn the direction of the text.
                '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
                control if control.is_control() => ' ',
                other => other,
            };
            let shown = escape(shown.encode_utf8(&mut [0; 4]));
            block += &shown;
            plain += &shown;
            plain.extend(matches!(character, '@' | '#' | ':' | '.').then_some(SPLIT));
        }
        self.push(&format!("`{block}`"), &format!("`{plain}`"))
    }

    /// Adds a command of `raise_command` as code that can be pasted into a shell. It is never cut, and has nothing invisible:
    /// either would make it name somebody else.
    pub(super) fn push_command(&mut self, command: &str) -> &mut Text {
        let block = escape(command);
        let words: Vec<String> = block.split(' ').map(split_for_shell).collect();
        self.push(&format!("`{block}`"), &format!("`{}`", words.join(" ")))
    }

    fn push(&mut self, block: &str, plain: &str) -> &mut Text {
        if self.block.len() + block.len() <= BYTES_MAX {
            self.block += block;
            self.plain += plain;
        }
        self
    }
}

/// Splits mentions and links as [`SPLIT`] does, but with empty quotes, which a shell drops. An email address is neither.
fn split_for_shell(word: &str) -> String {
    let is_email = word.split_once('@').is_some_and(|(local, domain)| {
        local.ends_with(|c: char| c.is_ascii_alphanumeric())
            && domain.contains('.')
            && !domain.contains('@')
            && !word.contains([':', '/'])
    });
    if is_email {
        return word.to_owned();
    }
    word.replace('@', "@''").replace(':', ":''").replace('.', ".''")
}

/// Slack's mentions and links stand between `<` and `>`.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn a_command_mentions_nobody_and_has_nothing_invisible() {
        let mut text = Text::default();
        text.push_command("--tenant '@here https://a.internal' --user ada@example.com");
        assert_eq!(text.block(), "`--tenant '@here https://a.internal' --user ada@example.com`");
        assert_eq!(text.plain(), "`--tenant '@''here https:''//a.''internal' --user ada@example.com`");
    }

    #[test]
    fn no_name_mentions_links_or_leaves_its_quotes() {
        let parts = [
            "<!channel>",
            "<https://a.internal|b>",
            "@here",
            "#all",
            "https://a.internal",
            "`",
            "\n",
            "&",
            "\u{202e}",
            "ü",
        ];
        for seed in 0..200 {
            let mut random = rand::rngs::StdRng::seed_from_u64(seed);
            let mut text = Text::default();
            for _ in 0..random.random_range(1..30) {
                let length = random.random_range(1..80);
                let name: String = (0..length).filter_map(|_| parts.choose(&mut random).copied()).collect();
                text.push_name(&name).push_words(" | ");
            }
            assert!(text.block().chars().count() <= 3_000, "seed {seed}");
            for form in [text.block(), text.plain(), &text.without_entities()] {
                assert!(!form.contains(['<', '>', '\n', '\u{202e}']), "seed {seed}: {form}");
                let mut outside = form.split('`').step_by(2);
                assert!(
                    outside.all(|words| words.trim_matches([' ', '|']).is_empty()),
                    "seed {seed}: {form}"
                );
            }
            for found in ["@here", "#all", "://", "a.internal"] {
                assert!(!text.plain().contains(found), "seed {seed}: {}", text.plain());
            }
        }
    }
}
