#pragma once

/// The commit that this executable was built from, or "unknown". It has a target of its own so that a new commit
/// recompiles one line, and no Swift module.
const char *_Nonnull cairn_commit(void);
