// The database's interface is made of the protocol's requests, replies and descriptors.
@_exported import CairnProtocol
