#!/bin/sh
# Becomes `main` (the program) or `child` (the process of midge/node), whichever comes first, with the arguments behind it. Runs
# in the Bun that the package `bun` installed, looked for as Node.js looks for packages, else in that of this machine. A shell
# script, as Node.js cannot replace itself by another program: signals, exit code and process
# id are the server's own.

start() {
  bun=$1
  shift
  # The folder that the program is started in must not change what it does.
  BUN_BE_BUN=1 exec "$bun" --no-env-file --config=/dev/null "$@"
}

folder=$(dirname -- "$(readlink -f -- "$0")")
entry=$1
shift
# Packed, each is one file, which starts in half the time; from git they are the sources.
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
    # Where install scripts are not run it stays a script of some bytes that only complains.
    if [ "$(wc -c <"$package/bin/bun.exe")" -gt 100000 ]; then
      start "$package/bin/bun.exe" "$@"
    fi
    for bun in "$package"/../@oven/bun-*/bin/bun "$package"/node_modules/@oven/bun-*/bin/bun; do
      # Those for other C libraries may be installed too.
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
