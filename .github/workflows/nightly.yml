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
        harness: [simulator, lasting-faults, interleavings, torment, combinations]
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v5
      - run: rustup default 1.95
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
        uses: actions/upload-artifact@v4
        with:
          name: failed-${{ matrix.harness }}-${{ github.run_attempt }}
          path: target/nightly

  gateway-mutants:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: rustup default 1.95
      - run: scripts/mutants --gateway
