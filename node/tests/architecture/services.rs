//! Every method of a generated server trait has a default, so the compiler does not notice a method that the node lacks.

use prost::Message;
use prost_types::FileDescriptorSet;

use crate::{root, sources};

/// The names of the functions in the implementation of a service, without underscores; `None` if the code has none.
fn implemented(code: &str, service: &str) -> Option<Vec<String>> {
    let is_head = |line: &str| {
        let implemented = line.strip_prefix("impl ").and_then(|rest| rest.split_once(" for "));
        implemented.is_some_and(|(path, _)| path.rsplit("::").next() == Some(service))
    };
    let mut lines = code.lines().skip_while(|line| !is_head(line));
    lines.next()?;
    let functions =
        lines.take_while(|line| *line != "}").filter_map(|line| line.strip_prefix("    async fn "));
    Some(functions.map(|rest| rest.split('(').next().unwrap().replace('_', "")).collect())
}

#[test]
fn the_node_implements_every_method_of_its_services() {
    let code: String =
        sources("node/src").iter().map(|file| std::fs::read_to_string(root().join(file)).unwrap()).collect();
    let files = FileDescriptorSet::decode(holdfast_proto::FILE_DESCRIPTOR_SET).unwrap().file;
    let (mut lacking, mut by_hand) = (Vec::new(), Vec::new());
    for service in files.iter().flat_map(|file| &file.service) {
        let Some(functions) = implemented(&code, service.name()) else {
            by_hand.push(service.name());
            continue;
        };
        let methods = service.method.iter().map(|method| method.name());
        let absent = methods.filter(|method| !functions.contains(&method.to_lowercase()));
        lacking.extend(absent.map(|method| format!("{}.{method}", service.name())));
    }
    assert!(lacking.is_empty(), "the node would answer UNIMPLEMENTED to {lacking:?}");
    assert_eq!(by_hand, ["FastLedger"], "only this service has a codec of its own, and no generated trait");
}
