#!/usr/bin/env bash
# Adds a point with every stream of the account APP to backups/, removes the points that are older
# than 14 days, and checks the rest. The script exits with an error if any step fails.
set -euo pipefail
cd "$(dirname "$0")"
source site.sh

# A point that lacks a stream or some keys fails the script, but is still pruned and checked.
status=0
as_user backup midge backup create backups --inbox-prefix _INBOX.backup || status=$?
midge backup prune backups --keep 14d || status=$?
midge backup verify backups || status=$?
exit "$status"
