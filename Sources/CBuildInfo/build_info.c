#include "CBuildInfo.h"

const char *cairn_commit(void) { return CAIRN_COMMIT; }
