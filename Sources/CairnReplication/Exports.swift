// Groups and nodes are named in every part of this module.
@_exported import CairnIdentifiers
