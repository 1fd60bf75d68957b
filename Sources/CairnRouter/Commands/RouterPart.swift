import CairnProtocol
import CairnScheduling

/// A part of a ``Router`` that asks groups. It lives on the router's loop, and is not `Sendable`.
protocol RouterPart {
    var caller: GroupCaller { get }
}

extension RouterPart {
    var clock: any Scheduler { caller.clock }
    var options: RouterOptions { caller.options }
    var layout: ClusterLayout { caller.layout }
}

/// A part above the ``Catalog``, which shares the catalog's ways to groups, to workers and to the meta group.
protocol CatalogClient: RouterPart {
    var catalog: Catalog { get }
}

extension CatalogClient {
    var caller: GroupCaller { catalog.caller }
    var work: Offloader { catalog.work }
    var store: CatalogStore { catalog.store }
}
