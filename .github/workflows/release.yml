# CONTRIBUTING.md says how to make a release, and how to turn on the jobs that publish the libraries and the manual.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  IMAGE: ghcr.io/${{ github.repository }}
  SOURCE_URL: ${{ github.server_url }}/${{ github.repository }}/blob/${{ github.ref_name }}

jobs:
  notes:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      version: ${{ steps.notes.outputs.version }}
      prerelease: ${{ steps.notes.outputs.prerelease }}
    steps:
      - uses: actions/checkout@v7
      - id: notes
        run: scripts/release/notes "$GITHUB_REF_NAME" notes.md --source-url "$SOURCE_URL" >>"$GITHUB_OUTPUT"
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md
          if-no-files-found: error

  gate:
    needs: notes
    uses: ./.github/workflows/ci.yml

  linux:
    needs: gate
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # The image of a release takes its C library from the system that builds it.
    container:
      image: rust:1.100-bookworm
      options: --init
    steps:
      - uses: actions/checkout@v7
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: rustup component add llvm-tools
      - run: scripts/package --pgo
        env:
          DEBFULLNAME: ${{ github.repository_owner }}
          DEBEMAIL: ${{ vars.MAINTAINER_EMAIL || 'root@localhost' }}
      - run: scripts/release/try-archive target/package/*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: package-${{ matrix.runner }}
          path: |
            target/package/holdfast*
            target/package/SHA256SUMS
          if-no-files-found: error

  macos:
    needs: gate
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
      - run: rustup default 1.100
      - run: scripts/package
      - run: scripts/release/try-archive target/package/*.tar.gz
      - uses: actions/upload-artifact@v7
        with:
          name: package-macos
          path: |
            target/package/holdfast*
            target/package/SHA256SUMS
          if-no-files-found: error

  libraries:
    needs: gate
    runs-on: ubuntu-latest
    timeout-minutes: 30
    outputs:
      crates: ${{ steps.pack.outputs.crates }}
    steps:
      - uses: actions/checkout@v7
      - run: rustup default 1.100
      - id: pack
        run: scripts/release/libraries --python-name "$PYPI_NAME" --npm-name "$NPM_NAME" --repository-url "$URL" >>"$GITHUB_OUTPUT"
        env:
          URL: ${{ github.server_url }}/${{ github.repository }}
          PYPI_NAME: ${{ vars.PYPI_NAME }}
          NPM_NAME: ${{ vars.NPM_NAME }}
      - uses: actions/upload-artifact@v7
        with:
          name: libraries
          path: target/libraries
          if-no-files-found: error

  release:
    needs: [notes, linux, macos, libraries]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    permissions:
      artifact-metadata: write
      attestations: write
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          path: target/artifacts
      - run: scripts/release/assemble "$IMAGE" target/artifacts/package-*
      # Both skopeo and Helm read Docker's credentials.
      - run: docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
        env:
          GH_TOKEN: ${{ github.token }}
      - id: push
        run: scripts/release/push "$IMAGE" >>"$GITHUB_OUTPUT"
      # Most of GitHub's plans have no attestations for private repositories.
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest@v4
        with:
          subject-checksums: target/release-files/SHA256SUMS
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest@v4
        with:
          subject-name: ${{ steps.push.outputs.image }}
          subject-digest: ${{ steps.push.outputs.digest }}
          push-to-registry: true
      - name: Create the release page
        run: |
          cat target/artifacts/notes/notes.md - <<<"$ADDRESSES" >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE" --notes-file notes.md target/release-files/*
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ needs.notes.outputs.prerelease }}
          ADDRESSES: |

            ### Install

            - Programs and packages: see the files below, and [the instructions](${{ env.SOURCE_URL }}/docs/start/install.md#from-an-archive)
            - Image: `${{ steps.push.outputs.image }}:${{ needs.notes.outputs.version }}`
            - Chart: `${{ steps.push.outputs.chart }}`

  publish-crates:
    if: vars.PUBLISH_CRATES == 'true'
    needs: [libraries, release]
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: rustup default 1.100
      # The job `libraries` has built these packages. Without a second build, no build script can read the token.
      - run: |
          read -ra crates <<<"$CRATES"
          cargo publish --locked --no-verify "${crates[@]/#/--package=}"
        env:
          CRATES: ${{ needs.libraries.outputs.crates }}
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  publish-pypi:
    if: vars.PUBLISH_PYPI == 'true'
    needs: release
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: libraries
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: python

  publish-npm:
    if: vars.PUBLISH_NPM == 'true'
    needs: [notes, release]
    runs-on: ubuntu-latest
    timeout-minutes: 10
    environment: npm
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: libraries
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: npm publish --access public --tag ${{ needs.notes.outputs.prerelease == 'true' && 'next' || 'latest' }} ./npm/*.tgz

  publish-site:
    if: vars.PUBLISH_SITE == 'true' && needs.notes.outputs.prerelease == 'false'
    needs: [notes, release]
    runs-on: ubuntu-latest
    timeout-minutes: 20
    environment: github-pages
    permissions:
      contents: read
      id-token: write
      pages: write
    steps:
      - uses: actions/checkout@v7
      - run: cargo install --locked mdbook@0.5.2
      - run: scripts/release/site --source-url "$SOURCE_URL"
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/site
      - uses: actions/deploy-pages@v5
