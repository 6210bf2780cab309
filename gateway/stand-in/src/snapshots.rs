//! The dated names with which real providers answer a request for a model's plain name.

/// Each plain name with the date of its snapshot.
const SNAPSHOTS: [(&str, &str); 16] = [
    ("claude-haiku-4-5", "20251001"),
    ("claude-opus-4-5", "20251101"),
    ("claude-sonnet-4-5", "20250929"),
    ("gpt-4.1", "2025-04-14"),
    ("gpt-4.1-mini", "2025-04-14"),
    ("gpt-4o", "2024-08-06"),
    ("gpt-4o-mini", "2024-07-18"),
    ("gpt-5", "2025-08-07"),
    ("gpt-5-mini", "2025-08-07"),
    ("gpt-5-nano", "2025-08-07"),
    ("gpt-5.4", "2026-03-05"),
    ("gpt-5.4-mini", "2026-03-17"),
    ("gpt-5.4-nano", "2026-03-17"),
    ("gpt-5.4-pro", "2026-03-05"),
    ("o3", "2025-04-16"),
    ("o4-mini", "2025-04-16"),
];

/// The name that the answer to a request for this model has. Resellers and servers of one's own repeat the name.
pub fn name_in_answer(model: &str) -> String {
    match SNAPSHOTS.iter().find(|(plain, _)| *plain == model) {
        Some((plain, date)) => format!("{plain}-{date}"),
        None => model.to_owned(),
    }
}
