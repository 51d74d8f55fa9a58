#!/usr/bin/env bash
# Progress, assertions, and access to the manual. A failed assertion ends the part.

step() {
    echo "  $1" >&3
    echo "== $1 (at $SECONDS s)"
}

wrong() {
    echo "WRONG: $1" >&2
    return 1
}

# retry COMMAND...: waits for a command to succeed, for up to $patience seconds or a minute.
retry() {
    local deadline=$((SECONDS + ${patience:-60})) output
    until output=$("$@" 2>&1); do
        ((SECONDS < deadline)) || wrong "still failing after ${patience:-60} s: $*"$'\n'"$output"
        sleep 0.2
    done
    echo "$output"
}

# eventually MACHINE SCRIPT
eventually() { retry on "$1" "$2"; }

# exits CODE MACHINE SCRIPT [PATTERN]: checks the exit code, and that a line of the output matches the extended pattern.
exits() {
    local output status=0
    echo "$2# $3"
    output=$(on "$2" "exec 2>&1; $3" 2>/dev/null) || status=$?
    echo "$output"
    ((status == $1)) || wrong "the exit code is $status, not $1"
    grep -Eq -- "${4:-}" <<<"$output" || wrong "no line matches: $4"
}

# prints MACHINE SCRIPT PATTERN
prints() { exits 0 "$@"; }

# manual PAGE TEXT: prints the first code block of a page that contains the text, so that what is tested is what is published.
manual() {
    awk -v text="$2" '
        /^```/ { if (inside && index(block, text)) { printf "%s", block; found = 1; exit } inside = !inside; block = ""; next }
        { block = block $0 "\n" }
        END { exit !found }' "$repository/$1" || wrong "$1 has no code block with: $2"
}

# follow MACHINE PAGE TEXT: runs that code block.
follow() {
    local block
    block=$(manual "$2" "$3")
    on "$1" "$block"
}
