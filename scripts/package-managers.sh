#!/usr/bin/env bash
# Follows the manual's installation steps with each package manager, on the committed sources and with empty caches. Each installation
# stores a key through the command and through startServer. Arguments select steps. It needs Node.js, npm, git and curl.
set -u -o pipefail
root="$(cd "$(dirname "$0")/.." && pwd)"
work="$(mktemp -d)"
trap 'rm -rf "$work"' EXIT
bun="bun@$(cd "$root" && node -p 'require("./package.json").dependencies.bun')"
repository="git+file://$work/midge"
modules="$work/tools/node_modules"

prepare() {
  mkdir "$work/tools" "$work/midge" && cd "$work/tools" || return
  git -C "$root" archive HEAD | tar -x -C "$work/midge"
  echo '{ "allowScripts": { "node": true, "pnpm": true, "bun": true } }' >package.json
  npm install --prefer-offline node@26.15.1 npm10@npm:npm@10.9.11 npm11@npm:npm@11.19.1 npm12@npm:npm@12.2.3 pnpm@12.31.0 \
    @yarnpkg/cli-dist@4.19.0 "$bun" &&
    cd "$work/midge" && git init -q && git add -A && git -c user.name=test -c user.email=test@example.com commit -qm sources &&
    npm pack --silent && mv midge-*.tgz "$work/midge.tgz"
}

# Puts only this version of npm, Node.js and the other named programs before the system's directories.
use() {
  local bin="$PWD.bin"
  mkdir "$bin"
  ln -s "$modules/$1/bin/npm-cli.js" "$bin/npm"
  ln -s "$modules/$1/bin/npx-cli.js" "$bin/npx"
  shift
  for name in node "$@"; do
    ln -s "$modules/.bin/$name" "$bin/$name"
  done
  export PATH="$bin:/usr/bin:/bin" npm_config_cache="$PWD.cache/npm" BUN_INSTALL_CACHE_DIR="$PWD.cache/bun"
  export XDG_CACHE_HOME="$PWD.cache" XDG_DATA_HOME="$PWD.cache" YARN_ENABLE_TELEMETRY=0 YARN_ENABLE_IMMUTABLE_INSTALLS=0
}

cat >"$work/store-key.sh" <<'END'
request() { curl --noproxy '*' -fsS -m 30 "$@"; }
request -X POST "$1/v1/kvm/buckets/demo" && request -X PUT "$1/v1/kv/demo/greeting" -d hello &&
  [ "$(request "$1/v1/kv/demo/greeting")" = hello ]
END

command_stores_key() {
  local port status
  port="$(node -e 'const s = net.createServer().listen(0, "127.0.0.1", () => s.close(console.log(`${s.address().port}`)))')"
  timeout 600 "$@" -a 127.0.0.1 -p -1 -js -sd data -P pid --http_gateway "$port" >log 2>&1 &
  while kill -0 $! 2>/dev/null && ! grep -qs "Server is ready" log; do
    sleep 0.2
  done
  cat log
  sh "$work/store-key.sh" "http://127.0.0.1:$port"
  status=$?
  kill "$(cat pid)" && wait $! && return "$status"
}

program_stores_key() {
  cat >program.mjs <<'END'
import { execFileSync } from "node:child_process";
import { startServer } from "midge/node";
const server = await startServer({ jetStream: true, httpGatewayPort: 0 });
execFileSync("sh", [process.argv[2], server.httpGatewayUrl]);
await server.stop();
END
  timeout 120 "$@" program.mjs "$work/store-key.sh"
}

run_step() {
  mkdir "$work/$1" && cd "$work/$1" || return
  [[ $1 == clone-* ]] || echo '{}' >package.json
  case "$1" in
    clone-npm1[012])
      use "${1#clone-}"
      git clone -q "$work/midge" . && command_stores_key npx -y "$bun" run server && [ ! -e dist/package ]
      ;;
    npm1[012])
      use "$1"
      npm install --allow-git=root "$repository" && [ -f node_modules/midge/dist/package/main.js ] &&
        command_stores_key npx --no -- midge && program_stores_key node
      ;;
    pnpm)
      use npm12 pnpm
      echo 'strictDepBuilds: false' >pnpm-workspace.yaml
      pnpm add "$repository" && command_stores_key pnpm midge && program_stores_key node
      ;;
    yarn-pnp | yarn-node-modules)
      use npm12 yarn
      YARN_NPM_REGISTRY_SERVER="$(npm config get registry)"
      export YARN_NPM_REGISTRY_SERVER YARN_NODE_LINKER="${1#yarn-}"
      yarn add "midge@$work/midge.tgz" && command_stores_key yarn midge && program_stores_key yarn node
      ;;
    bun)
      use npm12 bun bunx
      bun add "$repository" && command_stores_key bunx --no-install midge && program_stores_key node
      ;;
    *) echo "unknown step" && false ;;
  esac
}

(prepare) >"$work/output" 2>&1 || { cat "$work/output" && exit 1; }
[ "$#" -gt 0 ] || set -- {clone-,}npm{10,11,12} pnpm yarn-{pnp,node-modules} bun
failed=0
for step in "$@"; do
  SECONDS=0
  if (run_step "$step") >"$work/output" 2>&1; then
    echo "install: ok $step ($SECONDS s)"
  else
    cat "$work/output"
    echo "install: FAILED $step"
    failed=1
  fi
done
exit "$failed"
