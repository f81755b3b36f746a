#!/bin/bash
# Starts the container. It accepts the commands of both official NATS images, and those of Midge.
# It uses bash because dash drops variables with names like nats-password, which a configuration can use.
set -eu

program=${MIDGE_PROGRAM:-midge}

# Whether the user has supplied this file. One that cannot be read counts too, so that the server
# fails instead of running without the authentication that the file configures.
is_supplied() {
  if [ -e "$1" ] || [ -L "$1" ]; then
    ! cmp -s "$1" /usr/share/midge/nats-server.conf
  else
    [ -d "${1%/*}/" ] && [ ! -x "${1%/*}/" ]
  fi
}

# The official images store streams in /tmp/nats, so a volume at /tmp may be meant for them. Midge
# keeps its default store in a TMPDIR that differs from the system's.
if [ "${TMPDIR:-/tmp}" = /tmp ] && [ ! -d /data/jetstream ] && [ -w /tmp ] && mountpoint -q /tmp &&
  [ "$(stat --file-system --format=%T /tmp)" != tmpfs ]; then
  export TMPDIR=/tmp/.
fi

# Streams go to the volume /data, unless a setting names a directory or the temporary directory may
# be a volume itself. A later --default_store_dir replaces this one.
store=(--default_store_dir /data)
if [ ! -w /data ] || [ "${TMPDIR:-/tmp}" != /tmp ] || [ -d /tmp/nats ] ||
  { [ -n "${KUBERNETES_SERVICE_HOST:-}" ] && mountpoint -q /tmp; }; then
  store=()
fi

if [ "$#" -eq 0 ]; then
  config=
  for file in /nats-server.conf /etc/nats/nats-server.conf; do
    is_supplied "$file" || continue
    if [ -n "$config" ] && ! cmp -s "$config" "$file"; then
      echo "midge: both $config and $file are present: choose one with --config" >&2
      exit 1
    fi
    config=$file
  done
  if [ -n "$config" ]; then
    exec "$program" "${store[@]}" --config "$config"
  fi
  exec "$program" -js -sd /data -m 8222
fi

# A program such as nats-server or sh runs as given. Anything else is a flag or command of Midge.
case $1 in
  -*) exec "$program" "${store[@]}" "$@" ;;
  help) ;;
  midge | nats-server | /nats-server | /usr/local/bin/midge | /usr/local/bin/nats-server)
    if [[ ${2:--} == -* ]]; then exec "$1" "${store[@]}" "${@:2}"; fi
    exec "$@"
    ;;
  *) if command -v "$1" >/dev/null; then exec "$@"; fi ;;
esac
exec "$program" "$@"
