# Sourced by scripts/test: the one build that serves all its parts.

# Where the toolchain has its libraries; its programs are in ../../bin from there.
swift_resources() { swiftc -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p'; }

# precompile_headers FILE: the C++ library's headers, parsed once for the more than 500 files of BoringSSL that SwiftNIO
# and Swift Crypto bring. Fails where it cannot be sure of the compiler, and the build does without.
precompile_headers() {
    [ -z "${CC:-}${CXX:-}" ] || return 1
    # With the flags of the package manager: clang refuses what was made with others.
    local clang=("$(swift_resources)/../../bin/clang" -std=c++17 -O2 -fblocks -fPIC)
    # It also refuses what was made of other headers, or by another version of itself.
    ! "${clang[@]}" -verify-pch -x c++ "$1" 2>/dev/null || return 0
    mkdir -p "$(dirname "$1")"
    printf '#include <%s>\n' algorithm array atomic iterator memory optional string_view utility >"$1.hh"
    "${clang[@]}" -fpch-instantiate-templates "$1.hh" -o "$1"
}

# place_frontend FOLDER: puts quick_frontend where the driver finds the toolchain's libraries beside it. Fails where the
# toolchain is laid out otherwise, and the build does without.
place_frontend() {
    local real
    real=$(realpath "$(swift_resources)/../..")
    [ -x "$real/bin/swift-frontend" ] || return 1
    mkdir -p "$1/bin" && ln -sfn "$real" "$1/real" && ln -sfn real/lib "$1/lib" && ln -sfn real/share "$1/share" &&
        cp "$root/scripts/lib/quick_frontend" "$1/bin/swift-frontend"
}

# build_tests SCRATCH CONFIGURATION
build_tests() {
    local flags=() headers toolchain
    if [ "$2" = release ]; then
        # Debug information takes long to make, and an assertion names its file and line without it.
        flags+=(-debug-info-format none)
        # Without this, a second compiler expands the macros of each module of tests again.
        flags+=(-Xswiftc -no-emit-module-separately-wmo)
        headers=$(realpath -m "$1/headers.pch")
        ! precompile_headers "$headers" || flags+=(-Xcxx -include-pch -Xcxx "$headers")
        toolchain=$(realpath -m "$1/toolchain")
        ! place_frontend "$toolchain" || local -x SWIFT_DRIVER_SWIFT_FRONTEND_EXEC=$toolchain/bin/swift-frontend
    fi
    swift build -c "$2" --scratch-path "$1" --build-tests ${flags[@]+"${flags[@]}"}
}
