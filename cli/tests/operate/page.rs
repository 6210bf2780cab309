//! Reads docs/operate/runbook.md with backups.md, and the sections of docs/start/install.md that set up its cluster.

const PAGE: &str = concat!(
    include_str!("../../../docs/operate/runbook.md"),
    include_str!("../../../docs/operate/backups.md")
);
const INSTALL: &str = include_str!("../../../docs/start/install.md");
pub const GROW: &str = include_str!("../../../docs/start/grow.md");

/// The headings of the page's sections.
pub fn sections() -> impl Iterator<Item = &'static str> {
    PAGE.lines().filter_map(|line| line.strip_prefix("## "))
}

fn text(section: &str) -> &'static str {
    let heading = format!("\n## {section}\n");
    let found = [PAGE, INSTALL, GROW].iter().find_map(|page| page.split_once(&heading));
    let (_, rest) = found.unwrap_or_else(|| panic!("no page has a section {section:?}"));
    rest.split_once("\n## ").map_or(rest, |(text, _)| text)
}

/// The configuration file in a section.
pub fn configuration(section: &str) -> &'static str {
    let (_, rest) = text(section).split_once("```toml\n").unwrap();
    rest.split_once("```").unwrap().0
}

/// The commands of a section, in order: the lines of its `console` blocks that begin with `$ `, without that. A command goes on
/// in the next line after a `\`.
pub fn commands(section: &str) -> Vec<String> {
    let blocks = text(section).split("```console\n").skip(1).filter_map(|block| block.split("```").next());
    let joined = blocks.map(|block| block.replace("\\\n", " ")).collect::<String>();
    joined.lines().filter_map(|line| line.strip_prefix("$ ")).map(str::to_owned).collect()
}
