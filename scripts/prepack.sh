#!/bin/sh
# Installs the dependencies and builds the package's bundles before packing. On a machine without the project's version of Bun,
# it gets Bun through npx.
set -eu
version=$(sed -n 's/^ *"bun": "\([0-9][^"]*\)".*/\1/p' package.json)
if [ "$(bun --version 2>/dev/null)" = "$version" ]; then
  set -- bun
else
  # npm passes its own flags on in the environment. With those of `npm pack --dry-run`, npx would install nothing.
  unset npm_config_dry_run npm_config_json
  set -- npx -y "bun@$version"
fi
"$@" scripts/setup.ts
"$@" scripts/bundle.ts
