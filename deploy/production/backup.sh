#!/usr/bin/env bash
# Adds a point with every stream of the account APP to backups/, removes the points that are older
# than 14 days, and checks the rest. The script exits with an error if any step fails.
set -euo pipefail
cd "$(dirname "$0")"
source site.sh

as_user backup midge backup create backups --inbox-prefix _INBOX.backup
midge backup prune backups --keep 14d
midge backup verify backups
