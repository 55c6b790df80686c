// Compiled once for all of this folder: to read it takes longer than most files here do.
#include "remote/worker.h"
#include <algorithm>
