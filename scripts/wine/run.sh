#!/usr/bin/env bash
# Tests the current commit with Bun for Windows under Wine: scripts/wine/run.sh [STEP...]
# The steps are server, cluster, platform, smoke, package and fast; the default is all. It needs
# Node.js, and Debian's wine, wine64 and gcc-mingw-w64-x86-64-win32. The package step needs
# WINDOWS_NODE, a directory with node.exe and npm. WINE_WORK names a directory to keep and reuse.
# shellcheck disable=SC2317,SC2329  # The steps are called by name.
set -eu -o pipefail
root="$(cd "$(dirname "$0")/../.." && pwd)"
for tool in wine x86_64-w64-mingw32-gcc npx; do
  command -v "$tool" >/dev/null || { echo "wine: $tool is not installed" >&2 && exit 1; }
done
work="$(realpath -m "${WINE_WORK:-$(mktemp -d)}")"
export WINEPREFIX="$work/prefix" WINEDEBUG=-all WINEDLLOVERRIDES="mscoree=;mshtml=" WINEPATH='C:\bin'
export LC_ALL=C.UTF-8 NO_COLOR=1 DO_NOT_TRACK=1 BUN_ENABLE_CRASH_REPORTING=0
# This ends only the processes of this prefix.
trap 'wineserver -k || true; [ -n "${WINE_WORK:-}" ] || rm -rf "$work"' EXIT
drive="$WINEPREFIX/drive_c"
clone="$drive/Midge café"
version="$(cd "$root" && node -p 'require("./package.json").dependencies.bun')"

prepare() {
  mkdir -p "$work"
  if [ ! -f "$drive/bin/bun.exe" ]; then
    { wineboot -i && wine winecfg -v win10; } >/dev/null 2>&1
    (cd "$work" && tar -xzf "$(npm pack --silent "@oven/bun-windows-x64@$version")" -C "$drive" --strip-components=1 package/bin)
  fi
  x86_64-w64-mingw32-gcc -shared "$root/scripts/wine/missing-calls.c" -ladvapi32 -lntdll -lws2_32 \
    -o "$drive/windows/system32/bcryptprimitives.dll"
  git init -q "$clone"
  cd "$clone"
  git fetch -q --depth=1 "$root" HEAD
  git -c core.autocrlf=true checkout -qf FETCH_HEAD
  # `bun install` fails under Wine 8, so Linux installs the packages for Windows, as setup.ts would.
  (cd "$work" && npx -y "bun@$version" install --cwd "$clone" --silent --frozen-lockfile --ignore-scripts --os=win32 --cpu=x64)
  printf %s "$(sha256sum bun.lock | cut -d ' ' -f 1)" >node_modules/.midge-installed
}

# Node.js cannot write to a Unix pipe under Wine, so the output goes through a file.
windows() {
  local status=0
  timeout -k 10 3600 wine "$@" </dev/null >"$work/output" 2>&1 || status=$?
  cat "$work/output"
  return "$status"
}

# Waits for a text in a file: await_text SECONDS TEXT FILE
await_text() {
  for _ in $(seq "$1"); do
    if grep -qs "$2" "$3"; then return; fi
    sleep 1
  done
  return 1
}

# Runs a command in a console, and presses Ctrl-C when a function returns: in_console FUNCTION WORD...
in_console() {
  rm -rf "$drive/store" "$drive/server.log" "$work/console" "$work/status"
  {
    "$1" >&2
    printf '\003'
    await_text 120 . "$work/status"
  } | {
    timeout -k 10 400 script -qefc "stty cols 200 rows 50 && exec wine ${*:2}" "$work/console"
    echo "$?" >"$work/status"
  }
  [ "$(cat "$work/status")" = 0 ]
}

await_server() { await_text 300 "Server is ready" "$drive/server.log"; }

serves_until_ctrl_c() {
  in_console await_server "$@" "-js -a 127.0.0.1 -p -1 -sd 'C:\\store' -l 'C:\\server.log'" &&
    grep "Server Exiting" "$drive/server.log" && [ -f "$drive/store/jetstream/.clean" ]
}

# A client on Linux stores a message in a replicated stream.
use_cluster() {
  await_text 300 NATS_URL "$work/console" &&
    timeout 120 node --input-type=module -e '
      import { jetstreamManager } from "@nats-io/jetstream";
      import { connect } from "@nats-io/transport-node";
      const connection = await connect({ servers: process.argv[1] });
      const manager = await jetstreamManager(connection, { timeout: 30_000 });
      await manager.streams.add({ name: "S", num_replicas: 3 });
      await manager.jetstream().publish("S", "replicated payload");
      await connection.close();
    ' "$(grep -aom 1 'nats://127.0.0.1:[0-9]*' "$work/console")"
}

step_cluster() {
  in_console use_cluster bun run server cluster "-p -1 -m -1 -sd 'C:\\store'" || return
  for name in n1 n2 n3; do
    [ -f "$drive/store/$name/jetstream/.clean" ] &&
      grep -rl "replicated payload" "$drive/store/$name" || return
  done
}

step_server() { serves_until_ctrl_c bun run server; }
step_platform() { windows bun run test test/acceptance/platform.test.ts; }
step_smoke() { windows bun run compile && windows bun scripts/smoke.ts; }
step_fast() { windows bun run test; }

step_package() (
  export WINEPATH="Z:${WINDOWS_NODE//\//\\}"
  npm="$WINEPATH\\node_modules\\npm\\bin"
  rm -rf "$drive/project" && mkdir "$drive/project" && cd "$drive/project" && echo '{}' >package.json
  # npm cannot download under Wine 8, so it only runs the install scripts and creates the commands.
  # Wine cannot run npm's batch files either, so the last line runs what midge.cmd would.
  (cd "$root" && npm pack --silent --pack-destination "$drive/project") &&
    npm install --silent --os=win32 --cpu=x64 --ignore-scripts --no-bin-links ./midge-*.tgz &&
    windows node "$npm\\npm-cli.js" rebuild --offline midge &&
    grep -F '_prog=node' node_modules/.bin/midge.cmd &&
    windows node -e 'require("midge/node").startServer({ jetStream: { storeDir: "data" } }).then((server) => server.stop())' &&
    [ -f data/jetstream/.clean ] &&
    serves_until_ctrl_c node node_modules/midge/src/node/midge
)

prepare
[ "$#" -gt 0 ] || set -- server cluster platform smoke package fast
failed=0
for step in "$@"; do
  SECONDS=0
  if [ "$step" = package ] && [ -z "${WINDOWS_NODE:-}" ]; then
    echo "wine: skipped package, because WINDOWS_NODE is not set"
  elif "step_$step"; then
    echo "wine: ok $step in $SECONDS s"
  else
    echo "wine: FAILED $step in $SECONDS s"
    failed=1
  fi
  # Wine's server may keep polling a closed socket, which takes a whole CPU.
  wineserver -k || true
  wineserver -w
done
exit "$failed"
