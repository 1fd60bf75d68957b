# Sourced by the scripts: how the executable is built.

# precompile_headers FILE: the C++ library's headers, parsed once for some 280 files of BoringSSL that SwiftNIO SSL
# brings, which then compile in under two thirds of the time. Fails where it cannot be sure of the compiler, and the
# build does without.
precompile_headers() {
    [ -z "${CC:-}${CXX:-}" ] || return 1
    local resources clang
    resources=$(swiftc -print-target-info | sed -n 's/.*"runtimeResourcePath": "\(.*\)".*/\1/p')
    # With the flags of the package manager: clang refuses what was made with others.
    clang=("$resources/../../bin/clang" -std=c++17 -O2 -fblocks -fPIC)
    # It also refuses what was made of other headers, or by another version of itself.
    ! "${clang[@]}" -verify-pch -x c++ "$1" 2>/dev/null || return 0
    mkdir -p "$(dirname "$1")"
    printf '#include <%s>\n' algorithm array atomic iterator memory optional string_view utility >"$1.hh"
    "${clang[@]}" -fpch-instantiate-templates "$1.hh" -o "$1"
}

# build_product PRODUCT ROOT SCRATCH CONFIGURATION: builds one product. A release brings Swift's libraries with it: it runs
# where no Swift is installed, and calls into them cost less. Its packages leave the check of exclusive access to the
# compiler, as Package.swift has Cairn's own modules do; at run time, SwiftNIO pays for it with every request.
build_product() {
    local flags=() headers
    if [ "$4" = release ]; then
        flags+=(--static-swift-stdlib -Xswiftc -enforce-exclusivity=unchecked)
        headers=$(realpath -m "$3/headers.pch")
        ! precompile_headers "$headers" || flags+=(-Xcxx -include-pch -Xcxx "$headers")
    fi
    # For `cairn --version`. The package manager caches what the manifest has read from git, but not its environment.
    CAIRN_COMMIT=$(git -C "$2" describe --always --dirty --abbrev=8 --exclude '*' 2>/dev/null || echo unknown) \
        swift build --package-path "$2" --scratch-path "$3" -c "$4" --product "$1" ${flags[@]+"${flags[@]}"}
}

# build_fault_workload ROOT SCRATCH CONFIGURATION: builds the program by which scripts/faults loads a cluster through CairnClient.
build_fault_workload() { build_product fault-workload "$@"; }

# build_cairn ROOT SCRATCH CONFIGURATION: builds the product `cairn`.
build_cairn() { build_product cairn "$@"; }
