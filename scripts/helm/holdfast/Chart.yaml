apiVersion: v2
name: holdfast
description: Replicated ledger for rate limits and quotas, with its gateways
type: application
# Both are the version in Cargo.toml, which a test compares.
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.25.0-0"
