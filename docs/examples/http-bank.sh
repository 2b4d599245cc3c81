#!/usr/bin/env bash
# Moves money between accounts from 16 parallel loops, and checks that the total never changes.
# Usage: ASPEN_URL=http://127.0.0.1:7380 ASPEN_TICKET=aspen… http-bank.sh [TRANSFERS_PER_LOOP]
set -euo pipefail
transfers=${1:-10} accounts=32

# Sets $status and $body.
api() {
    body=$(curl -sS -w '%{http_code}' --oauth2-bearer "$ASPEN_TICKET" "$ASPEN_URL/v1/$1" "${@:2}")
    status=${body: -3} body=${body%???}
    case $status in 200 | 409 | 429 | 503 | 504) ;; *) echo "$body" >&2 && exit 1 ;; esac
}

transfer() {
    local from=$((RANDOM % accounts))
    local to=$(((from + 1 + RANDOM % (accounts - 1)) % accounts))
    api read -d "{\"keys\": [\"bank/$from\", \"bank/$to\"]}"
    [ "$status" = 200 ] || return 0
    api commit -d "$(jq --argjson amount $((1 + RANDOM % 9)) '
        def plus($n): {put: {key, value: (.value | tonumber + $n | tostring)}};
        {tokens: [.token], writes: [(.entries[0] | plus(-$amount)), (.entries[1] | plus($amount))]}
    ' <<<"$body")"
}

audit() {
    api 'range?prefix=bank/'
    [ "$status" = 200 ] || return 0
    total=$(jq '[.entries[].value | tonumber] | add' <<<"$body")
    echo "total $total"
    [ "$total" = $((100 * accounts)) ]
}

open_accounts() {
    api txn -d "$(jq -n --argjson n $accounts '{
        compare: [{key: "bank/0", target: "version", value: 0}],
        "then": [range($n) | {put: {key: "bank/\(.)", value: "100"}}]}')"
}

# Each attempt is a new transfer, so it does not matter whether one that ended in 504 was applied.
retry() {
    "$1"
    while [ "$status" != 200 ]; do sleep 0.$((RANDOM % 4)); "$1"; done
}

retry open_accounts
loops=()
for _ in {1..16}; do
    for ((i = 0; i < transfers; i++)); do retry transfer; retry audit; done &
    loops+=($!)
done
for loop in "${loops[@]}"; do wait "$loop"; done
