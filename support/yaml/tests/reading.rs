//! What the two readers accept and refuse.
#![allow(clippy::unwrap_used)]

use holdfast_yaml::{Error, Limits, Mark, Node, Problem, Span, Value, read_merged, read_strict};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

const LIMITS: Limits = Limits { depth: 3, values: 30 };

fn merged(text: &str) -> Result<Node, Error> {
    read_merged(text, &"file".into(), LIMITS).map(|(root, _)| root)
}

/// The tree as YAML with brackets.
fn written(node: &Node) -> String {
    match &node.value {
        Value::Scalar { text, .. } => format!("{text:?}"),
        Value::List(items) => format!("[{}]", items.iter().map(written).collect::<Vec<_>>().join(", ")),
        Value::Map(entries) => {
            let entries = entries.iter().map(|entry| format!("{:?}: {}", entry.key, written(&entry.node)));
            format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
        }
    }
}

#[test]
fn a_refusal_names_the_first_problem_and_its_line() {
    let long = format!("[{}]", "a, ".repeat(30));
    for (text, line, problem) in [
        ("# nothing\n", 1, Problem::Empty),
        ("a: 1\n---\nb: 2\n", 2, Problem::SecondDocument),
        ("a: 1\n[b]: 2\n", 2, Problem::CollectionAsKey),
        ("a:\n  b: [[c]]\n", 2, Problem::TooDeep(3)),
        (&long, 1, Problem::TooManyValues(30)),
    ] {
        let refusal = Err(Error { line, problem });
        assert_eq!((&read_strict(text, LIMITS), &merged(text)), (&refusal, &refusal), "{text}");
    }
    for (text, problem) in [("a: &x !t 1", Problem::Anchor), ("a: !t [1]", Problem::Tag)] {
        assert_eq!(read_strict(text, LIMITS).unwrap_err().problem, problem);
        assert!(merged(text).is_ok());
    }
    for (text, problem) in [
        ("&x [*x]", Problem::AliasInItsAnchor),
        ("- &x [1, 2, 3]\n- &y [*x, *x]\n- *y\n", Problem::AliasTooLarge),
    ] {
        assert_eq!(merged(text).unwrap_err().problem, problem);
    }
}

#[test]
fn own_keys_win_over_merged_ones_and_the_last_over_the_first() {
    let text = "- &x {a: 1, b: 1}\n- <<: [*x, {b: 2, c: 2}]\n  a: 3\n  a: 4\n";
    let (root, duplicates) = read_merged(text, &"file".into(), Limits::NONE).unwrap();
    assert_eq!(written(&root.items()[1]), r#"{"a": "4", "b": "1", "c": "2"}"#);
    let [twice] = &duplicates[..] else { panic!("{duplicates:?}") };
    assert_eq!((&*twice.key, &*twice.dropped.to_string(), twice.kept_line), ("a", "file:3", 4));
    assert_eq!(read_strict("a: 3\na: 4\n", LIMITS).unwrap().entries().len(), 2);
}

#[test]
fn values_know_their_positions() {
    let text = "a:\n\nb:\n  é: { c: 1 } # note\n";
    let lines = |root: Node| root.entries().iter().map(|entry| entry.node.at.line).collect::<Vec<_>>();
    let root = read_strict(text, LIMITS).unwrap();
    let span = |from, to| Span { start: Mark { line: 4, column: from }, end: Mark { line: 4, column: to } };
    let outer = &root.entry("b").unwrap().node;
    let inner = outer.entry("é").unwrap();
    assert_eq!((outer.span, inner.span, inner.node.span), (span(2, 13), span(2, 3), span(5, 13)));
    assert_eq!((lines(root), lines(merged(text).unwrap())), (vec![1, 4], vec![1, 3]));
}

/// The number of values and the depth of collections.
fn extent(node: &Node) -> (usize, usize) {
    let inner = node.items().iter().chain(node.entries().iter().map(|entry| &entry.node));
    let own = (1, usize::from(node.scalar().is_none()));
    inner.map(extent).fold(own, |(size, depth), one| (size + one.0, depth.max(one.1 + 1)))
}

#[test]
fn any_text_is_refused_or_gives_a_tree_within_the_limits() {
    let pieces = [
        "a", "b: ", "\nc: ", "\n  d: ", "\n- ", "- ", "[", "]", "{", "}", ", ", "[1, é]", "{e: 1}", "&x ",
        "*x ", "\n<<: ", "!t ", "'q'", "|\n  t", "? ", "\n---\n", " # n", "\r\n",
    ];
    let mut random = ChaCha8Rng::seed_from_u64(1);
    let mut trees = 0;
    for _ in 0..5_000 {
        let text: String =
            (0..random.random_range(0..12)).map(|_| *pieces.choose(&mut random).unwrap()).collect();
        for found in [read_strict(&text, LIMITS), merged(&text)] {
            match found {
                Err(error) => assert!((1..=text.lines().count() + 1).contains(&error.line), "{text:?}"),
                Ok(root) => {
                    let (size, depth) = extent(&root);
                    assert!(size <= LIMITS.values && depth <= LIMITS.depth, "{text:?}");
                    let again = read_strict(&written(&root), Limits::NONE).unwrap();
                    assert_eq!(written(&again), written(&root), "{text:?}");
                    trees += 1;
                }
            }
        }
    }
    assert!(trees > 1_000, "only {trees} texts were accepted");
}
