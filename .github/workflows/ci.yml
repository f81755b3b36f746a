# Runs .ci/run and the comparisons with nats-server on every push to main and on every pull request. The release workflow calls
# it too.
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
          node-version: 20
      - run: .ci/run

  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - name: Install nats-server and the nats CLI
        run: |
          go install github.com/nats-io/nats-server/v2@v2.15.1
          go install github.com/nats-io/natscli/nats@v0.5.1
          echo "MIDGE_REFERENCE=$(go env GOPATH)/bin/nats-server" >>"$GITHUB_ENV"
      - name: Compare with nats-server, and run the procedures of the manual
        run: npx -y "bun@$(jq -r .dependencies.bun package.json)" run test test/compare test/manual
