#!/usr/bin/env bash
# Starts a cluster of three nodes on loopback from node.toml, prints where they are, and stops them on Ctrl-C.
#
#   scripts/cluster.sh [path of drover] [further --set flags …]
#
# Data goes to data-a, data-b and data-c, below DATA if that is set; logs to data-x/node.log. PORT is that of the first
# node's HTTP, 8080 if it is not set; the other ports go with it. CONFIG is the file of all three, node.toml if it is not
# set. Each node has a zone of its own, z1 to z3, and is a process of its own: kill them as you like.
#
# It keeps to what bash 3.2 can do, which is the bash of macOS.
set -euo pipefail
set -m # each node in a process group of its own: Ctrl-C reaches this script alone, and a node gets one signal
drover=$(realpath "${1:-bin/drover}")
shift || true
data=${DATA:+$(realpath "$DATA")/}
port=${PORT:-8080}
config=$(realpath "${CONFIG:-$(dirname "$0")/../node.toml}")
cd "$(dirname "$0")/.."
names=(a b c)
running=() # names of nodes by pid

stop() {
  trap '' INT TERM
  # All drain at once; a node that is gone already is no error.
  if ((${#running[@]} > 0)); then kill -TERM "${!running[@]}" 2>/dev/null || true; fi
  wait
}
trap 'stop; exit 0' INT TERM
trap stop EXIT

flags_of() { # number of a node, and its name
  flags=(--set name="$2" --set zone="z$(($1 % 3 + 1))" --set data_dir="${data}data-$2" --set gossip.bind="127.0.0.1:$((port - 134 + 1000 * $1))"
    --set transport.bind="127.0.0.1:$((port - 133 + 1000 * $1))" --set http.address="127.0.0.1:$((port + $1))")
  if (($1 > 0)); then flags+=(--set "gossip.join=[\"127.0.0.1:$((port - 134))\"]"); fi
}

taken() { # the first port in use of those that a cluster from this one on takes; fails where all are free
  local i p
  for i in 0 1 2; do
    for p in $(($1 + i)) $(($1 - 134 + 1000 * i)) $(($1 - 133 + 1000 * i)); do
      if (exec 3<>"/dev/tcp/127.0.0.1/$p") 2>/dev/null; then echo "$p" && return; fi
    done
  done
  return 1
}
# Before any node starts: one whose own ports are free would join the cluster that has the others.
if used=$(taken "$port"); then
  other=9000
  while taken "$other" >/dev/null; do other=$((other + 100)); done
  echo "port $used is in use, perhaps by another cluster on this machine; take other ports: make cluster PORT=$other" >&2
  exit 1
fi

# What is wrong with CONFIG is said here once, and not by each node's end.
flags_of 0 a
"$drover" config check --config "$config" "${flags[@]}" "$@" >/dev/null

# Counters that keep their state in data_dir get standbys, so that any one node can be killed.
# The second choice is for a caller whose own --set lowers standby.
for replication in "standby=2 min_replicas=2" "standby=2"; do
  sets=()
  for key in $replication; do sets+=(--set "type.counter.$key"); done
  if "$drover" config check --config "$config" "${flags[@]}" "${sets[@]}" "$@" >/dev/null 2>&1; then
    set -- "${sets[@]}" "$@"
    break
  fi
done

starts_of_a() { grep -cs 'node started' "${data}data-a/node.log" || true; }
starts=$(starts_of_a)

for i in 0 1 2; do
  name=${names[$i]}
  flags_of "$i" "$name"
  mkdir -p "${data}data-$name"
  "$drover" run --config "$config" "${flags[@]}" "$@" >>"${data}data-$name/node.log" 2>&1 &
  running[$!]=$name
  echo "node $name: pid $!, http://127.0.0.1:$((port + i)), log ${data}data-$name/node.log"
  # Node a gets up to three seconds to start listening. Otherwise the others would warn that they cannot join it.
  for ((tries = 0; i == 0 && tries < 30; tries++)); do
    (($(starts_of_a) + 0 <= ${starts:-0})) || break
    sleep 0.1
  done
done

echo "the dashboard, on any of them: http://127.0.0.1:$port/ui"
if ((port != 8080)); then echo "for drover in another terminal: export DROVER_ADDRESS=127.0.0.1:$port"; fi
flags_of 3 d
echo "a fourth node:"
echo " $(printf ' %q' "$drover" run --config "$config" "${flags[@]}" "$@")"
echo "Ctrl-C stops all three; where this runs in the background: kill $$"

# Until node a knows who leads, or all are gone: what answers then is another cluster.
while sleep 0.4 && kill -0 "${!running[@]}" 2>/dev/null; do
  "$drover" cluster leader --address "127.0.0.1:$port" >/dev/null 2>&1 && echo "The cluster is up." && break
done &

one_ended() { # sets ended
  for ended in "${!running[@]}"; do kill -0 "$ended" 2>/dev/null || return 0; done
  return 1
}
# One that ends by itself is reported and the others go on: that is what a cluster is for.
while ((${#running[@]} > 0)); do
  if ! one_ended; then
    sleep 0.3 &
    wait $! || true # not for the nodes: that ends for one that is merely stopped, too
    continue
  fi
  code=0
  wait "$ended" || code=$?
  name=${running[$ended]}
  unset "running[$ended]"
  echo "node $name (pid $ended) ended with code $code:" >&2
  why=$(grep '^drover:' "${data}data-$name/node.log" | tail -n 1) || true
  if [[ -n $why ]]; then echo "$why" >&2; fi
  if [[ $why == *"in use"* ]]; then # a port or a directory: what is left would be no cluster of three
    echo "another cluster runs, or something else has the port: stop it, or take other ports: make cluster PORT=9000" >&2
    exit 1
  fi
  for i in 0 1 2; do if [[ ${names[$i]} == "$name" ]]; then flags_of "$i" "$name"; fi; done
  echo "to start it again:$(printf ' %q' "$drover" run --config "$config" "${flags[@]}" "$@")" >&2
done
echo "no node is left" >&2
exit 1
