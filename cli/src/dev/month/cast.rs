//! The teams, people, services and models in the made-up past usage of a demo cluster. The teams are those of the
//! sample plan for a company.

use std::ops::Range;

/// A tenant.
#[derive(Debug, PartialEq, Eq)]
pub struct Team {
    pub name: &'static str,
    pub department: &'static str,
    /// Its budget, in percent of what it uses in 30 days.
    pub room_percent: u64,
}

const fn team(name: &'static str, department: &'static str, room_percent: u64) -> Team {
    Team { name, department, room_percent }
}

const PLATFORM: Team = team("platform", "engineering", 150);
const WEB: Team = team("web", "engineering", 135);
const MOBILE: Team = team("mobile", "engineering", 190);
const AGENTS: Team = team("agents", "research", 170);
const EVALS: Team = team("evals", "research", 140);
const ACCOUNTS: Team = team("accounts", "sales", 220);
const MARKETING: Team = team("marketing", "sales", 250);

pub const TEAMS: [Team; 7] = [PLATFORM, WEB, MOBILE, AGENTS, EVALS, ACCOUNTS, MARKETING];

/// A kind of request, with the ranges of its tokens.
#[derive(Debug, PartialEq, Eq)]
pub struct Work {
    pub route: &'static str,
    /// Each session picks one model at random, so a repeated entry is more likely. In each pair, the first name is for
    /// the company's plan and the second for the three-level plan.
    pub models: &'static [(&'static str, &'static str)],
    pub input: Range<u64>,
    pub cached: Range<u64>,
    pub output: Range<u64>,
    /// Whether each session sends a `run` label, as an agent does.
    pub has_runs: bool,
}

const SONNET: (&str, &str) = ("claude-sonnet-4-5", "large");
pub const OPUS: (&str, &str) = ("claude-opus-4-5", "large");
const HAIKU: (&str, &str) = ("claude-haiku-4-5", "small");
const LARGE: (&str, &str) = ("large", "large");
const SMALL: (&str, &str) = ("small", "small");

const CODE: Work = Work {
    route: "chat.generate",
    models: &[SONNET, SONNET, SONNET, OPUS, OPUS, HAIKU],
    input: 2_000..24_000,
    cached: 20_000..130_000,
    output: 400..5_000,
    has_runs: true,
};
const CHAT: Work = Work {
    models: &[LARGE, LARGE, SONNET, SMALL],
    input: 1_000..30_000,
    cached: 0..1,
    output: 300..3_000,
    has_runs: false,
    ..CODE
};
const JUDGE: Work =
    Work { models: &[LARGE, OPUS, SMALL], input: 20_000..70_000, cached: 4_000..9_000, ..CHAT };
const INDEX: Work = Work {
    route: "embeddings",
    models: &[("embedding", "embedding")],
    input: 20_000..120_000,
    output: 0..1,
    ..CHAT
};

/// The holder of a key.
#[derive(Debug, PartialEq, Eq)]
pub struct Caller {
    pub key: &'static str,
    pub team: &'static Team,
    /// `None`: a service, which also works at night and on weekends.
    pub person: Option<&'static str>,
    pub work: &'static Work,
    /// The number of sessions on an average working day.
    pub sessions: u32,
}

const fn person(
    name: &'static str,
    key: &'static str,
    team: &'static Team,
    work: &'static Work,
    sessions: u32,
) -> Caller {
    Caller { key, team, person: Some(name), work, sessions }
}

const fn service(key: &'static str, team: &'static Team, work: &'static Work, sessions: u32) -> Caller {
    Caller { key, team, person: None, work, sessions }
}

/// Her agent gets into a loop.
pub const GRACE: Caller = person("grace", "grace-agent", &AGENTS, &CODE, 7);
/// She reaches her budget.
pub const NOOR: Caller = person("noor", "noor-laptop", &MOBILE, &CODE, 4);
/// Its team comes close to its budget.
pub const NIGHTLY: Caller = service("nightly-evals", &EVALS, &JUDGE, 2);
/// An operator freezes it.
pub const SCRAPER: Caller = service("price-scraper", &MARKETING, &CHAT, 1);
/// One of its requests never ends.
pub const REVIEW: Caller = service("code-review", &PLATFORM, &CODE, 3);

pub const CALLERS: &[Caller] = &[
    person("ada", "ada-laptop", &WEB, &CODE, 4),
    person("ben", "ben-laptop", &WEB, &CODE, 3),
    person("chen", "chen-laptop", &WEB, &CODE, 2),
    person("dara", "dara-notebook", &WEB, &CHAT, 2),
    person("emil", "emil-laptop", &PLATFORM, &CODE, 5),
    person("farah", "farah-laptop", &PLATFORM, &CODE, 3),
    person("ivo", "ivo-laptop", &PLATFORM, &CODE, 2),
    REVIEW,
    service("docs-search", &PLATFORM, &INDEX, 2),
    NOOR,
    person("oscar", "oscar-laptop", &MOBILE, &CODE, 2),
    GRACE,
    person("hugo", "hugo-agent", &AGENTS, &CODE, 5),
    person("jun", "jun-notebook", &AGENTS, &JUDGE, 2),
    person("lena", "lena-notebook", &EVALS, &JUDGE, 1),
    NIGHTLY,
    person("priya", "priya-assistant", &ACCOUNTS, &CHAT, 2),
    service("crm-bot", &ACCOUNTS, &CHAT, 3),
    person("sam", "sam-assistant", &MARKETING, &CHAT, 2),
    service("newsletter", &MARKETING, &CHAT, 1),
    SCRAPER,
];
