#!/usr/bin/env bash
# Backs up the account APP into a new directory in backups/, and prints that directory's path.
# A backup that fails keeps the suffix .partial, and the script exits with an error.
set -euo pipefail
umask 077
cd "$(dirname "$0")"
source site.sh

target=$PWD/backups/$(date -u +%Y-%m-%dT%H%M%SZ)
# Without --force, the command asks for confirmation.
as_user backup nats --inbox-prefix _INBOX.backup backup account "$target.partial" \
  --force --critical-warnings >&2
mv "$target.partial" "$target"
echo "$target"
