//! Commands that set limits and prices, and say how they apply.

pub mod explain;
pub mod import;
pub mod limit;
pub mod plan;
pub mod prices;
pub mod route;
pub mod tenant;

group! {
    "Limits and prices":
    /// Check, apply, show and compare plans
    plan(Command) as_client,
    /// Set the prices of models, or import and update them from public price lists
    prices(Command) as_client,
    /// Import the limits of another gateway: models, prices, teams, keys and budgets become a plan
    import(Command) as_client,
    /// Set, remove and list the amounts of limits for one subject: a group, a tenant, a user, a key, a run
    limit(Command) as_client,
    /// Set, show and list the records and labels of tenants
    tenant(Command) as_client,
    /// Freeze and unfreeze a route for a tenant, a user, a key or a run
    route(Command) as_client,
    /// Show every limit that applies to a request, what is left, and the decision; changes nothing
    explain(Args) as_client,
}
