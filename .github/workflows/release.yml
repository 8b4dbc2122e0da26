name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  checks:
    uses: ./.github/workflows/checks.yml

  soak:
    uses: ./.github/workflows/soak.yml

  advisories:
    uses: ./.github/workflows/advisories.yml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: scripts/release-notes "$GITHUB_REF_NAME" >"$RUNNER_TEMP/notes.md"
      - uses: mamba-org/setup-micromamba@v2
      - run: .github/in-debian scripts/package
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages
      - uses: actions/upload-artifact@v4
        with:
          name: notes
          path: ${{ runner.temp }}/notes.md

  # The only job that can write to the repository. It runs none of the project's code.
  draft:
    needs: [checks, soak, advisories, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: "{packages,notes}"
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes-file notes/notes.md packages/*
