// The contents of a process's memory on their way over the link, for both directions.
#pragma once
#include <functional>

#include "loader/pages/page_source.h"
#include "protocol/transport/link.h"

namespace omx {

struct PagesSent { uint64_t bytes = 0; bool last = false; };

// Some of what is left of it: a big run, or many small ones that leave together. With the last the other end is told that it
// was the last; `before_last` is called ahead of that.
Result<PagesSent> send_some(PageSource&, HomePid, Link&, FrameType = FrameType::pages,
                            const std::function<void()>& before_last = {});

}  // namespace omx
