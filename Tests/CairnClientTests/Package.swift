// swift-tools-version: 6.2
import PackageDescription

/// A user's package. `test_package.py` copies this file out of the tree, and takes the sources from the pages.
let package = Package(
    name: "stones",
    platforms: [.macOS(.v15)],
    dependencies: [.package(url: "file://\(Context.packageDirectory)/cairn.git", branch: "main")],
    targets: ["README", "SwiftClient"].map {
        .executableTarget(name: $0, dependencies: [.product(name: "CairnClient", package: "cairn")])
    }
)
