//! Reads the metrics of a node or a gateway, in the text format of Prometheus.

/// The series of one page.
#[derive(Debug, Default, PartialEq)]
pub struct Page(Vec<Series>);

/// One line of a page.
#[derive(Debug, PartialEq)]
pub struct Series {
    name: String,
    labels: Vec<(String, String)>,
    pub value: f64,
}

impl Page {
    /// Skips comments, and lines that it cannot read.
    pub fn read(text: &str) -> Page {
        Page(text.lines().filter(|line| !line.starts_with('#')).filter_map(Series::read).collect())
    }

    /// All series of a metric.
    pub fn all(&self, name: &str) -> impl Iterator<Item = &Series> {
        self.0.iter().filter(move |series| series.name == name)
    }

    /// The value of a metric that has one series.
    pub fn value(&self, name: &str) -> Option<f64> {
        self.all(name).next().map(|series| series.value)
    }

    /// The value of the series that has this label.
    pub fn value_with(&self, name: &str, label: &str, text: &str) -> Option<f64> {
        self.all(name).find(|series| series.label(label) == text).map(|series| series.value)
    }

    /// A label of a metric that has one series.
    pub fn label(&self, name: &str, label: &str) -> Option<&str> {
        self.all(name).next().map(|series| series.label(label))
    }
}

impl Series {
    /// Empty if the series lacks the label.
    pub fn label(&self, name: &str) -> &str {
        self.labels.iter().find(|(known, _)| known == name).map_or("", |(_, text)| text)
    }

    fn read(line: &str) -> Option<Series> {
        let (name, mut rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = Vec::new();
        if let Some(inner) = rest.strip_prefix('{') {
            rest = inner;
            while !rest.starts_with('}') {
                let (label, quoted) = rest.split_once("=\"")?;
                let (text, after) = unquote(quoted)?;
                labels.push((label.to_owned(), text));
                rest = after.trim_prefix(',');
            }
            rest = rest.strip_prefix('}')?;
        }
        Some(Series { name: name.to_owned(), labels, value: rest.split_whitespace().next()?.parse().ok()? })
    }
}

/// The text up to the closing quote, and what follows that.
fn unquote(quoted: &str) -> Option<(String, &str)> {
    let mut text = String::new();
    let mut characters = quoted.chars();
    loop {
        match characters.next()? {
            '"' => return Some((text, characters.as_str())),
            '\\' => text.push(characters.next().map(|next| if next == 'n' { '\n' } else { next })?),
            other => text.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn series_are_read_as_they_were_written_and_no_beginning_of_one_panics() {
        const CHARACTERS: [char; 10] = ['a', 'n', 'é', ' ', '"', '\\', '\n', '}', ',', '='];
        let mut random = ChaCha8Rng::seed_from_u64(244);
        let mut below = |end: usize| random.random_range(0..end);
        for _ in 0..2_000 {
            let mut labels = Vec::new();
            for at in 0..below(4) {
                let text: String = (0..below(6)).map(|_| CHARACTERS[below(CHARACTERS.len())]).collect();
                labels.push((format!("label_{at}"), text));
            }
            let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
            let pairs: Vec<_> =
                labels.iter().map(|(name, text)| format!("{name}=\"{}\"", escaped(text))).collect();
            let braces = if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };
            let value = (below(2_000) as f64 - 1_000.0) / 8.0;
            let text = format!("# HELP used 1\r\nused{braces} {value}\r\n");
            assert_eq!(
                Page::read(&text),
                Page(vec![Series { name: "used".into(), labels, value }]),
                "{text}"
            );
            for (end, _) in text.char_indices() {
                assert!(Page::read(&text[..end]).0.len() <= 1);
            }
        }
    }
}
