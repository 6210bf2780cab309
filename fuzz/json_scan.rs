//! The scan of a request's body accepts only what serde_json accepts, and finds the same fields.
#![no_main]
#![allow(dead_code)]

mod limits {
    pub const BODY_FIELDS_MAX: usize = 64;
    pub const JSON_VALUES_MAX: usize = 1_000;
    pub const LIKELY_FILE_TOKENS_MAX: u64 = 4_096;
}

#[path = "../gateway/src/llm"]
mod llm {
    mod json;
    mod size;

    pub mod body {
        use std::collections::BTreeMap;

        use serde_json::value::RawValue;

        mod scan;
        mod strings;

        pub fn check(text: &str) {
            let Some(fields) = scan::fields(text) else { return };
            let found: BTreeMap<&str, &str> = fields.iter().map(|(name, value, _)| (&**name, *value)).collect();
            let wanted: BTreeMap<String, &RawValue> = serde_json::from_str(text).expect("the scan has accepted it");
            assert!(found.into_iter().eq(wanted.iter().map(|(name, value)| (name.as_str(), value.get()))));
        }
    }
}

libfuzzer_sys::fuzz_target!(|text: &str| llm::body::check(text));
