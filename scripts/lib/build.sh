# Sourced by the scripts: how the executable is built.

# build_product PRODUCT ROOT SCRATCH CONFIGURATION: builds one product. A release brings Swift's libraries with it: it runs
# where no Swift is installed, and calls into them cost less. Its packages leave the check of exclusive access to the
# compiler, as Package.swift has Cairn's own modules do; at run time, SwiftNIO pays for it with every request.
#
# The functions that requests run (scripts/hot-functions) are linked side by side. A node wakes for one request after
# others have had the processor, and pays for each page of code that it touches. lld comes with Swift.
build_product() {
    local flags=()
    if [ "$4" = release ]; then
        flags+=(--static-swift-stdlib -Xswiftc -enforce-exclusivity=unchecked)
        flags+=(-Xswiftc -Xfrontend -Xswiftc -function-sections -Xswiftc -use-ld=lld)
        flags+=(-Xlinker "--symbol-ordering-file=$2/scripts/lib/hot-functions.txt" -Xlinker --no-warn-symbol-ordering)
    fi
    swift build --package-path "$2" --scratch-path "$3" -c "$4" --product "$1" ${flags[@]+"${flags[@]}"}
}

# build_fault_workload ROOT SCRATCH CONFIGURATION: builds the program by which scripts/faults loads a cluster through CairnClient.
build_fault_workload() { build_product fault-workload "$@"; }

# build_cairn ROOT SCRATCH CONFIGURATION: builds the product `cairn`.
build_cairn() { build_product cairn "$@"; }
