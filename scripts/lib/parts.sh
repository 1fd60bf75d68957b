# Sourced by scripts/test: runs its parts one after the other or side by side, and keeps what each took.

set -o pipefail
part_logs=$(mktemp -d)
parts_beside=()

# A part in the background has a process group of its own, so that its nodes and compilers end with it.
end_parts() {
    local part
    for part in ${parts_beside[@]+"${parts_beside[@]}"}; do kill -TERM -- "-${part#* }" 2>/dev/null || true; done
    rm -rf "$part_logs"
}
trap end_parts EXIT

# part NAME COMMAND...: runs the command and notes its time. A failure is noted too, and the script goes on.
part() {
    local name=$1 began=$SECONDS verdict=passed
    shift
    echo "== $name"
    "$@" 2>&1 | tee "$part_logs/$name.output" || verdict=FAILED
    printf '%-14s %6d s %6d s  %s\n' "$name" "$began" $((SECONDS - began)) $verdict >>"$part_logs/table"
}

# beside NAME COMMAND...: the same in the background. `gather` waits for it, and prints its output in one piece.
beside() {
    set -m
    part "$@" >"$part_logs/$1.log" 2>&1 </dev/null &
    set +m
    parts_beside+=("$1 $!")
}

gather() {
    local part
    for part in ${parts_beside[@]+"${parts_beside[@]}"}; do
        wait "${part#* }" || echo "${part% *} was killed: FAILED" >>"$part_logs/table"
        cat "$part_logs/${part% *}.log"
    done
    parts_beside=()
}

# has_failed [NAME]: whether that part has failed, or any.
has_failed() { grep -q "^${1:-}.*FAILED$" "$part_logs/table"; }

# Says again what failed. Thousands of lines of other parts may have followed it, and CI keeps only the last ones.
repeat_failures() {
    # The lines of pytest, of Swift Testing, and of the compiler or a trap.
    local name telling='^(FAILED|ERROR) |^E  |^[^ ]+\.py:[0-9]+: [A-Za-z]*(Error|Failure)|✘|error: '
    # And those of ruff.
    telling+='|^[^ ]+\.py:[0-9]+:[0-9]+: '
    for name in $(awk '/FAILED$/ { print $1 }' "$part_logs/table"); do
        printf '\n== what failed in %s\n' "$name"
        { grep -aE "$telling" "$part_logs/$name.output" || tail "$part_logs/$name.output"; } | tail -n 40 | cut -c -240
        # See Tests/Cluster/node_logs.py. The first failure is most often the cause of the others.
        sed -n 's/^log| //p' "$part_logs/$name.output" | awk 'NR <= 80' | cut -c -240
    done
}

# part_with_second_try NAME COMMAND... -- OPTION...: a part of pytest's. The tests that have missed a bound of time
# (Tests/Cluster/timing.py) run once more when all else has ended: the command gets their names in place of the options.
part_with_second_try() {
    local name=$1 listing=$part_logs/$1.late command=() late
    shift
    while [ "$1" != -- ]; do command+=("$1") && shift; done
    shift
    CAIRN_LATE_TESTS=$listing part "$name" "${command[@]}" "$@"
    gather
    [ -s "$listing" ] || return 0
    mapfile -t late < <(cut -f 1 "$listing" | sort -u)
    part "$name-again" "${command[@]}" "${late[@]}"
}

count_second_tries() {
    local late
    late=$(cat "$part_logs"/*.late 2>/dev/null | sort -u -t $'\t' -k 1,1) || true
    printf '\ntests that missed a bound of time and were tried again: %d\n' "$(grep -c . <<<"$late")"
    [ -z "$late" ] || sed 's|^[^:]*/|  |; s|\t|: |' <<<"$late" | cut -c -240
}

# Prints the table of parts and ends the script.
finish() {
    gather
    repeat_failures
    count_second_tries
    printf '\n%-14s %8s %8s\n' part began took
    sort -s -n -k2,2 "$part_logs/table"
    printf '%-14s %6d s %6d s\n' all 0 $SECONDS
    if has_failed; then exit 1; else exit 0; fi
}
