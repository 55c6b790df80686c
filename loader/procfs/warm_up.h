// For who has to wait anyway, and will be in a hurry afterwards.
#pragma once

namespace omx {

// The first look at a page of code is a fault, the first write to one of data, after a fork, a fault and a copy: ten
// microseconds each where the machine itself is a virtual one. This takes them all at once, for a tenth of that, and
// so many bytes of heap besides.
void warm_up(int heap_ahead);

}  // namespace omx
