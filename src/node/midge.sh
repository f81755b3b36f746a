#!/bin/sh
# Implements the `midge` command of an installed package by running the program with the Bun that the package depends on.
folder=$(dirname -- "$(readlink -f -- "$0")")
exec /bin/sh "$folder/bun.sh" main "$@"
