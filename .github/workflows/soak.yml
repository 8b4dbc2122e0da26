name: Soak

# Runs every shard of scripts/soak, each on a machine of its own.
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      shards: ${{ steps.list.outputs.shards }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - id: list
        run: |
          shards=$(scripts/soak --json)
          echo "shards=$shards" >>"$GITHUB_OUTPUT"

  shard:
    needs: list
    runs-on: ubuntu-24.04
    # The shard's 40 minutes, and the time for downloads and the build.
    timeout-minutes: 80
    strategy:
      fail-fast: false
      matrix:
        shard: ${{ fromJSON(needs.list.outputs.shards) }}
    env:
      # Each run gets new random cases, and a job that is run again gets the same ones.
      PROPTEST_RNG_SEED: ${{ github.run_number }}
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
      # checks.yml saves it. The paths must be the same as there.
      - uses: actions/cache/restore@v4
        with:
          path: |
            target/cargo-registry
            target/debug/.fingerprint
            target/debug/build
            target/debug/deps
            target/dist
            target/*-linux-musl
          key: build-${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml') }}
          restore-keys: build-
      - run: .github/in-debian scripts/soak ${{ matrix.shard }}
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v4
        with:
          name: soak-${{ matrix.shard }}
          path: |
            target/test-logs
            target/durations.txt
