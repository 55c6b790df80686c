// Compiled once for all of this folder: to read it takes longer than most files here do.
#include "supervisor/job.h"
#include <algorithm>
