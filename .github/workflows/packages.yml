name: Packages

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # The image of a release takes its C library from the system that builds it.
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v5
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag names the version in Cargo.toml
        run: grep -x "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: scripts/package
      - uses: actions/upload-artifact@v4
        with:
          name: holdfast-${{ github.ref_name }}
          path: |
            target/package/holdfast*
            target/package/SHA256SUMS
          if-no-files-found: error
