// A process that reads or writes served files for the daemon or the gate, whose loops must not wait for a file server
// (docs/admin/lab.md). It is not a thread, because both of them fork.
#pragma once
#include <deque>

#include "protocol/event/watched_fd.h"
#include "protocol/transport/descriptor_message.h"

namespace omx {

class FileHelper {
public:
    using Work = std::function<Bytes(View request)>;
    using OnAnswer = std::function<void(Result<Bytes>)>;

    // `work` runs in a fork, which is made at the first request and again if it has died. The caller reaps it.
    FileHelper(Loop& loop, Work work) : work_(std::move(work)), helper_(loop) {}

    // Requests are carried out in order. One that cannot be sent is answered at once.
    void ask(Bytes request, OnAnswer);
    [[nodiscard]] size_t unanswered() const { return requests_.size(); }

private:
    Status start();
    void send_next();
    void on_readable();
    void answer(Result<Bytes>);

    Work work_;
    WatchedFd helper_;
    std::deque<std::pair<Bytes, OnAnswer>> requests_;
    bool is_working_ = false;
};

// Whether a file server is on the way to one of these absolute paths.
bool any_is_served(const std::vector<std::string>& paths);

// A message of any length, which travels in a memfd. Its `data` is kLongMessage.
constexpr std::byte kLongMessage{1};
Status send_long_message(int over, View);
Result<Bytes> text_of_long_message(const DescriptorMessage&);

}  // namespace omx
