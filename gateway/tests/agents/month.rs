//! A small company's first month under the shipped plans: nobody is refused while the budgets are far from spent.
//!
//! The plans are unchanged, except that their ceilings are so small that a few requests fill them.

use futures_util::future::join_all;
use serde_json::{Value, json};

use super::{turn, with_order};
use crate::capacity::guide::{example, name_upstream};
use crate::client::read;
use crate::world::{BalancedGateways, World};

const FIRST_PLAN: &str = include_str!("../../../scripts/plans/up.yaml");
const CLAUDE: &str = "claude-opus-5-5";
const RUNS_MAX: usize = 12;
const SLOTS: usize = 16;

struct Company {
    world: World,
    gateways: BalancedGateways,
}

impl Company {
    async fn new(plan: &str) -> Company {
        assert!(plan.contains("values_max: 10_000"));
        let plan = plan
            .replace("values_max: 10_000", &format!("values_max: {RUNS_MAX}"))
            .replace("concurrency: 128", &format!("concurrency: {SLOTS}"));
        let world = World::new(&plan).await;
        let gateways = world.gateways(|config| name_upstream("anthropic")(config)).await;
        Company { world, gateways }
    }

    async fn expect_answer(&self, user: &str, session: &str, path: &str, body: Value) {
        let headers = [("x-tenant", "web"), ("x-user", user), ("x-session-id", session)];
        let answer = read(self.gateways.send("POST", path, &headers, body.to_string()).await).await;
        assert!(answer.status == 200 && answer.is_whole, "{user}, {path}: {}", answer.text);
    }

    async fn chat(&self, user: &str, session: &str) {
        let body = json!({"model": CLAUDE, "messages": [{"role": "user", "content": "Hello"}]});
        self.expect_answer(user, session, "/v1/chat/completions", body).await;
    }

    async fn work_for_a_month(&self) {
        let of_sub_agent = with_order(turn(CLAUDE, 60_000), "delay_ms", 500);
        join_all((0..10).map(|_| self.expect_answer("ada", "agent", "/v1/messages", of_sub_agent.clone())))
            .await;

        for number in 0..2 * RUNS_MAX {
            self.chat("job", &format!("job-{number}")).await;
        }

        let mut with_tool = turn(CLAUDE, 100);
        with_tool["tools"] = json!([{"type": "code_execution_20250825", "name": "code_execution"}]);
        self.expect_answer("bo", "analysis", "/v1/messages", with_tool).await;

        // Without a maximum, the long answers that these may write would cost more than a run's budget.
        for number in 0..2 * SLOTS {
            let body = json!({"model": CLAUDE, "input": format!("Task {number}"), "background": true, "max_output_tokens": 4_000,
                "metadata": {"stand_in_tokens": 3_000, "stand_in_tokens_per_s": 1}});
            self.expect_answer("job", "night", "/v1/responses", body).await;
        }
        join_all(["ada", "bo", "cy"].map(|user| self.chat(user, user))).await;
        self.world.audit().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_plan_refuses_nobody() {
    let company = Company::new(FIRST_PLAN).await;
    let tools = json!([{"type": "code_interpreter", "container": {"type": "auto"}}, {"type": "file_search"}]);
    let body = json!({"model": "gpt-5.4-mini", "input": "Hello", "tools": tools});
    company.expect_answer("bo", "analysis", "/v1/responses", body).await;
    company.work_for_a_month().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_plan_of_the_guide_on_budgets_refuses_nobody() {
    Company::new(include_str!("../../../scripts/plans/company.yaml")).await.work_for_a_month().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limits_of_the_guide_on_capacity_refuse_nobody() {
    let quota = example("anthropic-tokens").replace("claude-sonnet-4*", CLAUDE);
    let limits = format!("\nlimits:\n{quota}{}", example("team-tokens"));
    Company::new(&FIRST_PLAN.replace("\nlimits:\n", &limits)).await.work_for_a_month().await;
}
