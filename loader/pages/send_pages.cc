#include "loader/pages/send_pages.h"

namespace omx {

Result<PagesSent> send_some(PageSource& source, HomePid pid, Link& link, FrameType type,
                            const std::function<void()>& before_last) {
    constexpr size_t kSmallBytes = 32 << 10;
    // Two such frames fill the buffer that they are received in, so that hardly anything has to be moved in it; and what has
    // just been read is still in the CPU's own cache when the socket takes it.
    constexpr size_t kRunBytes = 124 << 10;
    PagesSent sent;
    std::optional<Link::Together> together;
    for (bool small = true; small && sent.bytes < kRunBytes && !sent.last;) {
        auto run = OMX_VALUE(source.next(kRunBytes));
        if (run && run->bytes.empty()) break;
        PagesFrame pages{.pid = pid, .last = !run};
        if (run) pages.address = run->address, pages.data = run->bytes;
        small = pages.data.size() < kSmallBytes;
        if (small && !together) together.emplace(link);
        if (pages.last && before_last) before_last();
        link.send(type, 0, pages, Link::Priority::bulk);
        sent.bytes += pages.data.size(), sent.last = pages.last;
    }
    return sent;
}

}  // namespace omx
