# Publishes a tag such as v1.2.3: a GitHub release with the archives and the npm package, and an image for amd64 and arm64.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/ci.yml

  build:
    # The ahead-of-time compiler builds only for the platform that it runs on.
    strategy:
      matrix:
        include:
          - runner: ubuntu-24.04
            targets: linux-x64 linux-x64-musl linux-arm64-musl darwin-x64 darwin-arm64 windows-x64
          - runner: ubuntu-24.04-arm
            targets: linux-arm64
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - name: Check that the tag is the version in package.json
        run: test "$GITHUB_REF_NAME" = "v$(jq -r .version package.json)"
      - run: npx -y "bun@$(jq -r .dependencies.bun package.json)" run release ${{ matrix.targets }}
      - name: Leave the checksums to the publish job
        run: rm dist/release/SHA256SUMS
      - name: Keep only one npm package
        if: matrix.targets == 'linux-arm64'
        run: rm dist/release/*.tgz
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ matrix.runner }}
          path: dist/release
          if-no-files-found: error

  smoke:
    needs: build
    strategy:
      matrix:
        include:
          - { target: linux-x64, runner: ubuntu-24.04 }
          - { target: linux-arm64, runner: ubuntu-24.04-arm }
          - { target: darwin-arm64, runner: macos-15 }
          - { target: windows-x64, runner: windows-2022 }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: dist/release
      - name: Smoke-test the executable in the archive
        shell: bash
        env:
          TARGET: ${{ matrix.target }}
        run: |
          tar -xzf dist/release/midge-*-"$TARGET".tar.gz -C dist --strip-components=1
          bun="bun@$(node -p 'require("./package.json").dependencies.bun')"
          npx -y "$bun" run setup
          npx -y "$bun" scripts/smoke.ts

  power:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version-file: bench/go.mod
          cache-dependency-path: bench/go.sum
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: dist/release
      - run: sudo apt-get update && sudo apt-get install -y libfuse3-dev pkg-config xfsprogs
      - name: Cut the power under the executable in the archive
        run: |
          tar -xzf dist/release/midge-*-linux-x64.tar.gz -C dist --strip-components=1
          go -C bench build -o ../dist/power ./power
          sudo dist/power -cuts 10 dist/midge
          sudo dist/power -cuts 10 -nodes 3 -fs xfs dist/midge

  publish:
    needs: [test, smoke, power]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          pattern: release-*
          merge-multiple: true
          path: dist/release
      - uses: docker/setup-qemu-action@v3
      - uses: docker/setup-buildx-action@v3
      - uses: docker/login-action@v3
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Build and push both variants of the image, with the executables of the archives
        run: |
          mkdir -p dist/image/amd64 dist/image/arm64
          tar -xzf dist/release/midge-*-linux-x64.tar.gz -C dist/image/amd64 --strip-components=1
          tar -xzf dist/release/midge-*-linux-arm64.tar.gz -C dist/image/arm64 --strip-components=1
          image="ghcr.io/${GITHUB_REPOSITORY,,}"
          docker buildx build --file deploy/Dockerfile --platform linux/amd64,linux/arm64 --build-context executables=dist/image \
            --tag "$image:${GITHUB_REF_NAME#v}" --tag "$image:latest" --push .
          docker buildx build --file deploy/Dockerfile --platform linux/amd64,linux/arm64 --build-context executables=dist/image \
            --target root --tag "$image:${GITHUB_REF_NAME#v}-root" --tag "$image:latest-root" --push .
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          (cd dist/release && sha256sum midge-* >SHA256SUMS)
          awk -v heading="## ${GITHUB_REF_NAME#v}" '/^## / { on = ($0 == heading); next } on' CHANGELOG.md |
            sed "s|](docs/|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/docs/|g" >"$RUNNER_TEMP/notes.md"
          gh release create "$GITHUB_REF_NAME" dist/release/* --verify-tag --title "Midge ${GITHUB_REF_NAME#v}" \
            --notes-file "$RUNNER_TEMP/notes.md"
