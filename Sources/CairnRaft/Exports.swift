// Programs name `NodeID` with no other import than this library's.
@_exported import CairnBase
