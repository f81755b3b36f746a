# Runs .ci/run, the tests of the other platforms and the comparisons with nats-server on every push
# to main and on every pull request. The release workflow calls it too.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The rolling upgrade tests take earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: .ci/run

  platforms:
    strategy:
      fail-fast: false
      matrix:
        runner: [windows-2022, macos-15, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    defaults:
      run:
        shell: bash
        working-directory: Midge café
    steps:
      - uses: actions/checkout@v4
        with:
          path: Midge café
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: echo "BUN=bun@$(node -p 'require("./package.json").dependencies.bun')" >>"$GITHUB_ENV"
      - run: npx -y "$BUN" run server --version
      - run: npx -y "$BUN" run test
      - run: npx -y "$BUN" run test test/acceptance/platform.test.ts
      - run: npx -y "$BUN" run compile
      - run: npx -y "$BUN" scripts/smoke.ts
      - name: Install the package, and use its command and midge/node
        run: |
          mkdir ../project
          npm pack --pack-destination ../project
          cd ../project
          echo '{}' >package.json
          npm install ./midge-*.tgz
          npx --no -- midge --version
          node -e 'require("midge/node").startCluster().then((cluster) => cluster.stop())'

  image:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: docker build --file deploy/Dockerfile --tag midge:latest .
      - run: docker build --file deploy/Dockerfile --target root --tag midge:latest-root .
      - name: Test both variants
        env:
          MIDGE_IMAGE: midge:latest
        run: npx -y "bun@$(jq -r .dependencies.bun package.json)" run test test/acceptance/image.test.ts
      - name: Start the Compose cluster, and run other common health checks
        run: |
          docker compose --file deploy/compose.yaml up --wait --wait-timeout 120
          docker compose --file deploy/compose.yaml exec -T one sh -ec 'nc -z localhost 4222; pgrep midge'

  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/setup-go@v5
        with:
          go-version-file: bench/go.mod
          cache: false
      - name: Install nats-server and the nats CLI
        run: |
          go install github.com/nats-io/nats-server/v2@v2.15.4
          go install github.com/nats-io/natscli/nats@v0.5.1
          echo "MIDGE_REFERENCE=$(go env GOPATH)/bin/nats-server" >>"$GITHUB_ENV"
      - name: Compare with nats-server, and run the procedures of the manual
        run: npx -y "bun@$(jq -r .dependencies.bun package.json)" run test test/compare test/manual
