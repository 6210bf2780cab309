//! The plans that `holdfast dev` comes with.

/// The sample plans.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Sample {
    /// Everybody, each tenant and each user have a rate and a total
    #[default]
    ThreeLevel,
    /// Budgets in money for departments, teams, people, keys and agent runs. It comes with keys
    Company,
}

impl Sample {
    /// Its document.
    pub fn plan(self) -> &'static str {
        match self {
            Sample::ThreeLevel => include_str!("../../plans/three-level.yaml"),
            Sample::Company => include_str!("../../plans/company.yaml"),
        }
    }
}
