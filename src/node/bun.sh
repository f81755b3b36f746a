#!/bin/sh
# Runs `main` (the program) or `child` (the process of midge/node), as named by the first argument, with the remaining arguments.
# Uses the Bun installed by the `bun` package, found the way Node.js resolves packages, or else the machine's Bun. This is a
# shell script because Node.js has only an experimental exec. With exec, signals, exit code and process ID are the server's own.

# A server must survive a reload or a log rotation while it loads: see ../host/early-signals.ts.
case $1:${2:--} in
  main:-*) trap '' HUP USR1 ;;
esac

start() {
  bun=$1
  shift
  # Files in the working directory (.env, bunfig.toml) must not change the program's behaviour.
  BUN_BE_BUN=1 exec "$bun" --no-env-file --config=/dev/null "$@"
}

folder=$(dirname -- "$(readlink -f -- "$0")")
. "$folder/../host/runtime-settings.sh"
entry=$1
shift
# A published package has each entry point as one bundle, which starts in half the time. A git checkout runs the sources.
if [ -f "$folder/../../dist/package/$entry.js" ]; then
  entry=$folder/../../dist/package/$entry.js
elif [ "$entry" = main ]; then
  entry=$folder/../cli/main.ts
else
  entry=$folder/child.ts
fi
set -- "$entry" "$@"

while [ "$folder" != / ]; do
  package=$(readlink -f -- "$folder/node_modules/bun")
  if [ -f "$package/bin/bun.exe" ]; then
    # If install scripts were not run, this file is only a small stub that prints an error.
    if [ "$(wc -c <"$package/bin/bun.exe")" -gt 100000 ]; then
      start "$package/bin/bun.exe" "$@"
    fi
    for bun in "$package"/../@oven/bun-*/bin/bun "$package"/node_modules/@oven/bun-*/bin/bun; do
      # Builds for other C libraries may be installed too, so check that this one runs.
      if "$bun" --version >/dev/null 2>&1; then
        start "$bun" "$@"
      fi
    done
  fi
  folder=$(dirname -- "$folder")
done

if command -v bun >/dev/null; then
  start "$(command -v bun)" "$@"
fi
echo "midge: the required package \"bun\" is not installed" >&2
exit 127
