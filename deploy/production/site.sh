# The addresses of the deployment, and the Bash functions that the guide uses.
# Load it in this directory with: source site.sh

# The DNS names or IPv4 addresses of the servers n1, n2 and n3.
HOSTS=(127.0.0.1 127.0.0.2 127.0.0.3)

export NATS_URL=tls://${HOSTS[0]}:4222,tls://${HOSTS[1]}:4222,tls://${HOSTS[2]}:4222
export WEBSOCKET_URL=wss://${HOSTS[0]}:8443,wss://${HOSTS[1]}:8443,wss://${HOSTS[2]}:8443
export NATS_CA=$PWD/ca/clients.pem

# as_user USER COMMAND...: runs a command with that user's login in its environment.
as_user() {
  NATS_USER=$1 NATS_PASSWORD=$(cat "passwords/$1") "${@:2}"
}

# monitor HOST PATH: requests a monitoring endpoint. The password is not on the command line.
monitor() {
  echo "user = monitor:$(cat passwords/monitor)" |
    curl --config - --cacert "$NATS_CA" --fail-with-body --silent --show-error --max-time 5 \
      "https://$1:8222$2"
}

# Succeeds if every server is healthy and has routes to both others. Otherwise prints the reason.
is_healthy() {
  local host health
  for host in "${HOSTS[@]}"; do
    health=$(monitor "$host" '/healthz?details=1' 2>&1) || { echo "$host: $health"; return 1; }
    monitor "$host" /varz | jq -en 'input.remotes == 2' >/dev/null ||
      { echo "$host lacks a route to another server"; return 1; }
  done
}

# Waits up to about five minutes for is_healthy, and prints the reason about every 15 seconds.
wait_healthy() {
  local attempt reason
  for attempt in {1..300}; do
    reason=$(is_healthy 2>&1) && echo "All three servers are healthy" && return
    ((attempt % 15)) || echo "Waiting: $reason" >&2
    sleep 1
  done
  echo "The cluster is NOT healthy" >&2
  return 1
}

# start_server NAME: runs a server of the rehearsal on this machine, as the systemd unit would.
start_server() {
  local run=$PWD/run
  mkdir -p "$run"
  (cd "servers/$1" && exec midge -c midge.conf --default_store_dir "$run/$1" -P "$run/$1.pid") \
    >>"$run/$1.log" 2>&1 &
}

# stop NAME [SIGNAL]: signals a server or program of the rehearsal, and waits for its exit.
stop() {
  local pid
  pid=$(cat "run/$1.pid") && kill "-${2:-TERM}" "$pid" || return
  while kill -0 "$pid" 2>/dev/null; do sleep 0.1; done
}

# start_program NAME: runs app/NAME.mjs in the background as the user of that name, and waits until
# it has connected or failed. Its output is in run/NAME.log.
start_program() {
  mkdir -p run && : >"run/$1.log"
  NATS_USER=$1 NATS_PASSWORD=$(cat "passwords/$1") node "app/$1.mjs" >>"run/$1.log" 2>&1 &
  echo $! >"run/$1.pid"
  until grep -q "is running" "run/$1.log" || ! kill -0 $! 2>/dev/null; do sleep 0.1; done
  cat "run/$1.log"
  kill -0 $! 2>/dev/null
}

# submit NAME: submits a job as the browser would, and waits up to a minute for its result.
submit() {
  NODE_EXTRA_CA_CERTS=$NATS_CA as_user browser node --experimental-websocket app/browser.mjs "$1"
}
