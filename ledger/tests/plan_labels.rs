//! Labels in the plan format: the message for each error.

use holdfast_ledger::Plan;

const HEAD: &str = "schema: admissionBudget.v1\nroutes: [{name: r}]\n";
const LABELS: &str = "labels: {department: {from: tenant, values: [sales]}, run: {from: caller}}\n";

/// The only problem of a document.
#[track_caller]
fn problem(rest: &str) -> String {
    let problems = Plan::parse(&format!("{HEAD}{rest}")).unwrap_err();
    assert_eq!(problems.len(), 1, "{problems:?}");
    problems[0].to_string()
}

#[test]
fn a_wrong_declaration_is_named_with_its_line() {
    let many: Vec<String> = (0..17).map(|number| format!("l{number}: {{from: caller}}")).collect();
    for (labels, wanted) in [
        ("key: {from: credential}", "is built in"),
        ("model: {from: caller}", "has a field of its own"),
        ("\"a b\": {from: caller}", "is not the name of a label"),
        ("a: {}", "from"),
        ("a: {from: header}", "caller"),
        ("a: {from: tenant, header: x-a}", "does not apply to a label from the tenant"),
        ("a: {from: tenant, idle: 1h}", "does not apply to a label from the tenant"),
        ("a: {from: credential, header: x-a}", "does not apply to a label from the credential"),
        ("a: {from: caller, header: Authorization}", "carries secrets"),
        ("a: {from: caller, header: x-holdfast-labels}", "carries any label"),
        ("a: {from: caller, header: \"x a\"}", "a header has 1 to 128"),
        ("a: {from: caller, values: []}", "allows nothing"),
        ("a: {from: caller, values_max: 0}", "values_max"),
        (&many.join(", "), "at most 16"),
    ] {
        let found = problem(&format!("labels: {{{labels}}}\nlimits: {{}}\n"));
        assert!(found.starts_with("line 3") && found.contains(wanted), "{labels}: {found}");
    }
}

#[test]
fn a_wrong_use_is_named_with_its_line() {
    let limit = |keys: &str| format!("limits: {{l: {{unit: slots, concurrency: 1, {keys}}}}}");
    for (rest, wanted) in [
        (limit("scope: tenant+project"), "project"),
        (limit("scope: run"), "tenant+run"),
        (limit("scope: key"), "tenant+key"),
        (limit("scope: tenant+department"), "department"),
        (limit("scope: tenant+run+run"), "run"),
        (limit("scope: tenant, match: {labels: {project: a}}"), "project"),
        ("tenants: {t: {labels: {department: legal}}}\nlimits: {}".to_owned(), "sales"),
        ("tenants: {t: {labels: {run: r1}}}\nlimits: {}".to_owned(), "caller"),
    ] {
        let found = problem(&format!("{LABELS}{rest}\n"));
        assert!(found.starts_with("line 4") && found.contains(wanted), "{rest}: {found}");
    }
}
