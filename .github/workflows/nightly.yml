# Runs what CI has no time for: new seeds, all fixed seeds, the servers from source, the rollbacks,
# the package managers and the browser tests.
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
          - name: new seeds
            command: bun run test:explore --minutes 240
          - name: full tier in random order
            command: bun run test:full --randomize
          - name: rollbacks
            command: MIDGE_ROLL_BACK=1 bun run test test/faults/rolling-upgrade.test.ts
          - name: package managers
            command: scripts/package-managers.sh
          # Without a browser, the tests would be skipped. The runner's image has this one.
          - name: browser
            command: google-chrome --version && CHROMIUM=google-chrome bun run test:browser
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    steps:
      - uses: actions/checkout@v4
        with:
          # The rolling upgrade tests take earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Run
        run: |
          bun() { npx -y "bun@$(jq -r .dependencies.bun package.json)" "$@"; }
          ${{ matrix.command }}
