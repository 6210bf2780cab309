//! `holdfast prices cost`: the cost of answers, without a cluster.

use std::fs::File;

use crate::common::{Answer, program};

const PLAN: &str = "schema: admissionBudget.v1\ncurrency: USD\nroutes: [{ name: all }]\nlimits: {}\nprices:\n  models:\n    \
                    small: { input: 1 USD, output: 5 USD, each: { web_search_requests: 0.01 USD } }\n";

const SEARCHED: &str = r#"{"model":"small","answer":{"usage":{"input_tokens":2000,"output_tokens":200,"server_tool_use":{"web_search_requests":5}}}}"#;

fn cost(lines: &str, args: &[&str]) -> Answer {
    let folder = tempfile::tempdir().unwrap();
    let (plan, input) = (folder.path().join("plan.yaml"), folder.path().join("calls.jsonl"));
    std::fs::write(&plan, PLAN).unwrap();
    std::fs::write(&input, lines).unwrap();
    let mut command = program();
    command.args(["prices", "cost", "--plan"]).arg(plan).args(args).stdin(File::open(input).unwrap());
    Answer::of(command.output().unwrap())
}

#[test]
fn each_answer_gets_its_cost_and_a_wrong_line_its_number() {
    let fetched = SEARCHED.replace("search", "fetch");
    let answer = cost(&format!("\u{feff}{SEARCHED}\r\n\r\n{fetched}"), &[]);
    assert_eq!(answer.stdout, "0.053000 USD\n0.003000 USD; no price for [\"web_fetch_requests\"]\n");
    assert_eq!(cost(SEARCHED, &["--json"]).document()["micros"], 53_000);
    for (line, problem) in [
        (SEARCHED.replace("small", "big"), "the plan has no price for the model \"big\""),
        (r#"{"model":"small","answer":{}}"#.to_owned(), "the answer reports no tokens"),
        ("{".to_owned(), "EOF while parsing"),
    ] {
        let answer = cost(&format!("{SEARCHED}\n{line}\n"), &[]);
        assert_eq!(answer.code, 1);
        assert!(answer.stderr.contains(&format!("line 2 of standard input: {problem}")), "{}", answer.stderr);
    }
}
