// Every message names a node, a group or a version.
@_exported import CairnIdentifiers
