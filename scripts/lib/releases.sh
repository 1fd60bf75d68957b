# Sourced by scripts/test: the executables that users run, of this tree and of the release before it.

source "$root/scripts/lib/build.sh"

previous_commit=aa41964d
previous_binary=${CAIRN_PREVIOUS_BINARY:-$root/.build-previous/cairn-$previous_commit}
release_binary=$root/.build/release/cairn

build_release() { CAIRN_FOR_TESTS=0 build_cairn "$root" "$root/.build" release; }

# Builds the previous release by its own script, unless its executable is there. Only the executable is kept.
build_previous_release() (
    [ ! -x "$previous_binary" ] || return 0
    git cat-file -e "$previous_commit^{commit}" || {
        echo "error: this clone lacks $previous_commit; fetch it, or name its executable in CAIRN_PREVIOUS_BINARY" >&2
        return 1
    }
    local tree=$root/.build-previous/$previous_commit
    mkdir -p "$tree" && git archive "$previous_commit" | tar -x -C "$tree" || return
    source "$tree/scripts/lib/build.sh"
    CAIRN_FOR_TESTS=0 build_cairn "$tree" "$tree/.build" release &&
        mv "$tree/.build/release/cairn" "$previous_binary" && rm -rf "$tree"
)
