// The router's interface is made of the protocol's requests, replies and layout.
@_exported import CairnProtocol
