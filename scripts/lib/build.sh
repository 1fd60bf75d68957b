# Sourced by the scripts: how the executable is built.

# build_product PRODUCT ROOT SCRATCH CONFIGURATION: builds one product. A release brings Swift's libraries with it: it runs
# where no Swift is installed, and calls into them cost less. Its packages leave the check of exclusive access to the
# compiler, as Package.swift has Cairn's own modules do; at run time, SwiftNIO pays for it with every request.
build_product() {
    local flags=()
    [ "$4" != release ] || flags+=(--static-swift-stdlib -Xswiftc -enforce-exclusivity=unchecked)
    # For `cairn --version`. The package manager caches what the manifest has read from git, but not its environment.
    CAIRN_COMMIT=$(git -C "$2" describe --always --dirty --abbrev=8 --exclude '*' 2>/dev/null || echo unknown) \
        swift build --package-path "$2" --scratch-path "$3" -c "$4" --product "$1" ${flags[@]+"${flags[@]}"}
}

# build_fault_workload ROOT SCRATCH CONFIGURATION: builds the program by which scripts/faults loads a cluster through CairnClient.
build_fault_workload() { build_product fault-workload "$@"; }

# build_cairn ROOT SCRATCH CONFIGURATION: builds the product `cairn`.
build_cairn() { build_product cairn "$@"; }
