name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The seed to repeat. Leave it empty for a new seed.

permissions:
  contents: read

jobs:
  harness:
    strategy:
      fail-fast: false
      matrix:
        harness: [simulator, lasting-faults, interleavings, shards, torment, combinations]
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
      - run: rustup default 1.100
      - if: matrix.harness == 'torment'
        run: sudo apt-get update && sudo apt-get install --yes libfaketime
      # Only this step has a time limit, so that the next steps also keep the seed of a run that hangs.
      - run: scripts/check.d/nightly ${{ matrix.harness }} "$SEED"
        timeout-minutes: 240
        env:
          SEED: ${{ inputs.seed }}
      - if: failure()
        run: cat target/nightly/*/repeat.txt >>"$GITHUB_STEP_SUMMARY"
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed-${{ matrix.harness }}-${{ github.run_attempt }}
          path: target/nightly

  gateway-mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - run: rustup default 1.100
      - run: scripts/mutants --gateway

  fuzzers:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup default 1.100
      - run: cargo install --locked cargo-fuzz@0.13.2
      - run: |
          targets=$(cargo fuzz list)
          for target in $targets; do
            cargo fuzz run --sanitizer none --debug-assertions "$target" -- -max_total_time=60
          done
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed-fuzzers-${{ github.run_attempt }}
          path: fuzz/artifacts

  instructions:
    strategy:
      fail-fast: false
      matrix:
        program: [release, packaged]
    runs-on: ubuntu-latest
    timeout-minutes: 150
    # The stored counts depend on the compiler and on the C library.
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install --yes --no-install-recommends python3 valgrind
      - if: matrix.program == 'release'
        run: scripts/instructions/count --check --rounds 3
      # Other compiler settings build this program, and they decide whether its loops are vectorised.
      - if: matrix.program == 'packaged'
        run: scripts/instructions/count --check --rounds 3 --packaged

  platforms:
    strategy:
      fail-fast: false
      matrix:
        part: [kubernetes, docker, systemd, sign-in]
    runs-on: ubuntu-latest
    # The script needs Debian 12, and the right to make namespaces and control groups.
    container:
      image: rust:1.100-bookworm
      options: --init --privileged --cgroupns=host
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install --yes --no-install-recommends chromium iproute2 jq python3
      - run: cargo build --locked --package holdfast-cli
      # A skipped part fails the job too.
      - run: scripts/platforms/run ${{ matrix.part }}
        timeout-minutes: 90
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: failed-${{ matrix.part }}-${{ github.run_attempt }}
          path: target/platforms/sandboxes/*/log

  # New advisories appear without a commit.
  dependencies:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: EmbarkStudios/cargo-deny-action@v2
