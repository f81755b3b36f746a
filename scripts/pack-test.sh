#!/usr/bin/env bash
# Runs `npm pack` in a fresh copy of the sources with no Bun in the path, installs the package in an empty project, and uses its
# command. It prints one line per check, and stops at the first that fails.
set -u -o pipefail
cd "$(dirname "$0")/.." || exit 1
work="$(mktemp -d)"
trap '[ -f "$work/pid" ] && kill "$(cat "$work/pid")"; wait; rm -rf "$work"' EXIT

mkdir "$work/bin" "$work/clone" "$work/project"
for tool in node npm npx; do
  ln -s "$(command -v "$tool")" "$work/bin/$tool"
done
export PATH="$work/bin:/usr/bin:/bin"
tar -c --exclude=./.git --exclude=./node_modules --exclude=./build --exclude=./dist . | tar -x -C "$work/clone"

check() {
  local name="$1"
  shift
  if "$@" >"$work/output" 2>&1; then
    echo "pack: ok $name"
  else
    cat "$work/output"
    echo "pack: FAILED $name"
    exit 1
  fi
}

logged() {
  for _ in $(seq 200); do
    grep -q "$1" "$work/log" && return
    sleep 0.1
  done
  cat "$work/log"
  return 1
}

cd "$work/clone" || exit 1
version="$(node -p 'require("./package.json").version')"
check "npm pack works without Bun" env MIDGE_COMMIT=0123abcd npm pack --pack-destination "$work"
check "the package has the bundles" tar -tzf "$work/midge-$version.tgz" package/dist/package/main.js

cd "$work/project" || exit 1
echo '{}' >package.json
check "npm installs the package" npm install --prefer-offline "$work/midge-$version.tgz"
check "the command reports the package's version and commit" grep -F "(midge $version+0123abcd)" <(npx --no -- midge --version)
check "midge/node starts a cluster and restarts a member" node -e '
  require("midge/node").startCluster().then(async (cluster) => {
    await cluster.servers[0].restart();
    await cluster.stop();
  })'

sed -n '/^```typescript$/,/^```$/{/^```/!p;}' node_modules/midge/docs/embedding.md >cart.test.ts
check "npm installs Vitest" npm install --prefer-offline vitest@4.1.12 vite@7.3.8 @nats-io/transport-node@3.4.0 @nats-io/kv@3.4.0
check "the manual's Vitest example passes" npx --no -- vitest run --hookTimeout 60000 --testTimeout 60000

echo 'listen: "127.0.0.1:-1"' >midge.conf
npx --no -- midge -c midge.conf -P "$work/pid" >"$work/log" 2>&1 &
check "npx midge starts a server" logged "Server is ready"
check "npx midge -sl finds the server" npx --no -- midge -sl reload
check "the server reloads" logged "Reloaded server configuration"
