#!/usr/bin/env bash
# Compares `aspen serve` with etcd's JSON gateway: three nodes each, 64 clients, 10,000 keys with
# 100-byte values, and linearizable reads. etcd's clients talk to its leader.
# Needs aspen, aspen-node, etcd, wrk, curl and jq on the PATH. Usage: http-vs-etcd.sh [SECONDS]
set -euo pipefail
seconds=${1:-15} dir=$(mktemp -d) pids=()
stop() { kill -9 "${pids[@]}" 2>/dev/null || true; wait 2>/dev/null; pids=(); }
trap 'stop; rm -rf "$dir"' EXIT
cd "$dir"

start() { "$@" 2>>log & pids+=($!); }
await() {
    for _ in {1..300}; do "$@" >/dev/null 2>&1 && return; sleep 0.2; done
    tail log >&2 && exit 1
}

cat >load.lua <<'EOF'
local requests, sent = {}, 0
function init(arguments)
    local system, operation = arguments[1], arguments[2]
    for i = 1, 10000 do
        if system == "aspen" then
            local headers = {Authorization = "Bearer " .. os.getenv("ASPEN_TICKET")}
            local value = operation == "put" and ("x"):rep(100) or nil
            requests[i] = wrk.format(operation:upper(), ("/v1/kv/%012d"):format(i), headers, value)
        else
            -- Sixteen digits are the base64 of a 12-byte key.
            local value = operation == "put" and ',"value":"' .. ("eHh4"):rep(33) .. 'eA=="' or ""
            local path = operation == "put" and "/v3/kv/put" or "/v3/kv/range"
            requests[i] = wrk.format("POST", path, {}, ('{"key":"%016d"%s}'):format(i, value))
        end
    end
end
function request()
    sent = sent + 1
    return requests[sent * 7919 % #requests + 1]
end
function done(summary, latency)
    local errors = 0
    for _, count in pairs(summary.errors) do errors = errors + count end
    print(("%.0f per s, p50 %d us, p99 %d us, %d errors"):format(
        summary.requests / summary.duration * 1e6, latency:percentile(50), latency:percentile(99), errors))
end
EOF

# The puts must last long enough to write every key. Otherwise Aspen's gets count 404s as errors.
measure() {
    # Unwritten files of other programs would delay the first syncs.
    sync
    for operation in put get; do
        echo "$1 $operation: $(wrk -t1 -c64 -d"$seconds" -s load.lua "$2" -- "$1" $operation | tail -1)"
    done
}

has_three_voters() {
    aspen --ticket-file 1/ticket --json cluster status | jq -en 'input | all(.groups[]; .voters | length == 3)'
}
ASPEN_COOKIE=$(od -An -N16 -tx1 /dev/urandom | tr -d ' ')
export ASPEN_COOKIE ASPEN_TICKET
start aspen-node --id 1 --dir 1 --listen 127.0.0.1:0 --bootstrap
for id in 2 3; do start aspen-node --id $id --dir $id --listen 127.0.0.1:0 --join-file 1/ticket; done
await has_three_voters
ASPEN_TICKET=$(aspen --ticket-file 1/ticket ticket)
start aspen serve --listen 127.0.0.1:0 >url
await test -s url
measure aspen "$(cat url)"
stop

client=http://127.0.0.1:2471 peer=http://127.0.0.1:2472
for id in 1 2 3; do
    start etcd --name $id --listen-client-urls $client$id --advertise-client-urls $client$id \
        --listen-peer-urls $peer$id --initial-advertise-peer-urls $peer$id \
        --initial-cluster 1=${peer}1,2=${peer}2,3=${peer}3
done
find_leader() {
    # An etcd that has exited found its port taken, perhaps by a cluster that is not ours.
    for pid in "${pids[@]}"; do kill -0 "$pid" || return; done
    for leader in "$client"{1,2,3}; do
        curl -s "$leader/v3/maintenance/status" -d '{}' | jq -en 'input | .leader and .leader == .header.member_id' && return
    done
}
sleep 2
await find_leader
measure etcd "$leader"
