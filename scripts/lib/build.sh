# Sourced by the scripts: how the executable is built.

# build_product PRODUCT ROOT SCRATCH CONFIGURATION: builds one product. A release brings Swift's libraries with it: it runs
# where no Swift is installed, and calls into them cost less. Its packages leave the check of exclusive access to the
# compiler, as Package.swift has Cairn's own modules do; at run time, SwiftNIO pays for it with every request.
#
# The functions that requests run (scripts/hot-functions) are linked side by side. A node wakes for one request after
# others have had the processor, and pays for each page of code that it touches. That takes lld, which comes with Swift.
build_product() {
    local flags=() order=$2/scripts/lib/hot-functions.txt
    if [ "$4" = release ]; then
        flags+=(--static-swift-stdlib -Xswiftc -enforce-exclusivity=unchecked)
        if has_lld; then
            flags+=(-Xswiftc -Xfrontend -Xswiftc -function-sections -Xswiftc -use-ld=lld)
            flags+=(-Xlinker "--symbol-ordering-file=$order" -Xlinker --no-warn-symbol-ordering)
            # SwiftPM does not know that the link depends on the list.
            [ ! "$order" -nt "$3/release/$1" ] || rm -f "$3/release/$1"
        else
            echo "ld.lld is neither in PATH nor beside swiftc: $1 is linked without it, and is a little slower" >&2
        fi
    fi
    swift build --package-path "$2" --scratch-path "$3" -c "$4" --product "$1" ${flags[@]+"${flags[@]}"}
}

has_lld() { command -v ld.lld >/dev/null || [ -x "$(dirname "$(readlink -f "$(command -v swiftc)")")/ld.lld" ]; }

# build_fault_workload ROOT SCRATCH CONFIGURATION: builds the program by which scripts/faults loads a cluster through CairnClient.
build_fault_workload() { build_product fault-workload "$@"; }

# build_cairn ROOT SCRATCH CONFIGURATION: builds the product `cairn`.
build_cairn() { build_product cairn "$@"; }
