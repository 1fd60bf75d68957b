# Sourced by scripts/test: the one build that serves all its parts.

source "$root/scripts/lib/build.sh"

# build_tests SCRATCH CONFIGURATION
build_tests() {
    local flags=() headers
    if [ "$2" = release ]; then
        # Debug information takes long to make, and an assertion names its file and line without it.
        flags+=(-debug-info-format none)
        # Without this, a second compiler expands the macros of each module of tests again.
        flags+=(-Xswiftc -no-emit-module-separately-wmo)
        headers=$(realpath -m "$1/headers.pch")
        ! precompile_headers "$headers" || flags+=(-Xcxx -include-pch -Xcxx "$headers")
    fi
    swift build -c "$2" --scratch-path "$1" --build-tests ${flags[@]+"${flags[@]}"}
}
