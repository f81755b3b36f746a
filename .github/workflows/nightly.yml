# Runs the simulations and fuzzers for much longer than CI does, and with other seeds each night.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: simulations
            command: test/simulation/long.ts --minutes 120 --seed "$SEED"
          - name: fabric fuzzers
            command: test/fuzz/long.ts --minutes 60 --seed "$SEED"
          - name: input fuzzers
            command: test/fuzz/readers/long.ts --minutes 60 --seed "$SEED"
          - name: full suite with more seeds, in random order
            command: run test:full --randomize --seed="$SEED"
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
        with:
          # The rolling upgrade tests take earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - name: Run
        env:
          MIDGE_SCALE: 3
        run: |
          SEED=$((GITHUB_RUN_NUMBER * 100000))
          export MIDGE_FIRST_SEED="$SEED"
          echo "MIDGE_SCALE=$MIDGE_SCALE MIDGE_FIRST_SEED=$SEED"
          bun="bun@$(jq -r .dependencies.bun package.json)"
          npx -y "$bun" run setup
          npx -y "$bun" ${{ matrix.command }}
