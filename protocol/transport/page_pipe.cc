#include "protocol/transport/page_pipe.h"
#include "protocol/base/allowance.h"
#include "protocol/event/alarm.h"
#include <fcntl.h>
#include <sys/uio.h>
#include <unistd.h>

namespace omx {

namespace {
constexpr size_t kPage = 4096;
constexpr std::chrono::seconds kPipeLife{1};
}

struct PagePipe::Ration {
    Allowance allowance = Allowance::of_large_pipes();
    std::optional<UniqueFd> ticket;
    std::optional<Alarm> expiry;
};

PagePipe::PagePipe() : ration_(std::make_unique<Ration>()) {}

PagePipe::PagePipe(Loop& loop) : PagePipe() {
    ration_->expiry.emplace(loop, [this] { bytes_ ? void(ration_->expiry->ring_in(kPipeLife)) : close(); });
}

PagePipe::~PagePipe() = default;

void PagePipe::close() {
    in_.reset();
    out_.reset();
    bytes_ = 0;
    ration_->ticket.reset();
}

bool PagePipe::open() {
    if (in_) return true;
    auto ticket = ration_->allowance.take_or_back_off();
    int ends[2];
    if (!ticket || pipe2(ends, O_CLOEXEC | O_NONBLOCK) != 0) return false;
    ration_->ticket = std::move(ticket);
    if (ration_->expiry) ration_->expiry->ring_in(kPipeLife);
    out_.reset(ends[0]);
    in_.reset(ends[1]);
    fcntl(ends[1], F_SETPIPE_SZ, kMostBytes);       // refused to who has many big ones: then it is a small one
    int size = fcntl(ends[1], F_GETPIPE_SZ);
    places_ = size > 0 ? static_cast<size_t>(size) / kPage : 0;
    return true;
}

// A new pipe for so many pages would take longer than to let them go.
void PagePipe::clear() {
    if (bytes_ > 0 && !nowhere_) nowhere_.reset(::open("/dev/null", O_WRONLY | O_CLOEXEC));
    while (bytes_ > 0) {
        auto gone = splice(out_.get(), nullptr, nowhere_.get(), nullptr, bytes_, SPLICE_F_NONBLOCK);
        if (gone <= 0) break;
        bytes_ -= static_cast<size_t>(gone);
    }
    if (bytes_ > 0) close();
}

bool PagePipe::has_room(uint64_t at, size_t bytes) {
    return bytes <= kMostBytes && open() && (at % kPage + bytes + kPage - 1) / kPage <= places_;
}

namespace {
// Who holds a page of a memfd keeps its owner from sealing it against writing (EBUSY).
bool may_be_sealed(int file) {
    int seals = fcntl(file, F_GET_SEALS);
    return seals >= 0 && !(seals & F_SEAL_SEAL);
}
}  // namespace

bool PagePipe::fill(int file, uint64_t at, size_t bytes) {
    clear();
    if (may_be_sealed(file) || !open()) return false;
    auto offset = static_cast<off64_t>(at);
    while (bytes_ < bytes) {
        auto got = splice(file, &offset, in_.get(), nullptr, bytes - bytes_, SPLICE_F_NONBLOCK);
        if (got <= 0) {
            clear();
            return false;
        }
        bytes_ += static_cast<size_t>(got);
    }
    return true;
}

bool PagePipe::fill(View memory) {
    clear();
    if (!open()) return false;
    iovec all{const_cast<std::byte*>(memory.data()), memory.size()};
    return holds(vmsplice(in_.get(), &all, 1, SPLICE_F_NONBLOCK), memory.size());
}

// Behind the call that was to put them in. A part is of no use.
bool PagePipe::holds(ssize_t got, size_t wanted) {
    bytes_ = got > 0 ? static_cast<size_t>(got) : 0;
    if (bytes_ == wanted) return true;
    clear();
    return false;
}

bool PagePipe::share(const PagePipe& other) {
    clear();
    if (!open()) return false;
    return holds(tee(other.out_.get(), in_.get(), other.bytes_, SPLICE_F_NONBLOCK), other.bytes_);
}

void PagePipe::take(std::byte* to) {
    while (bytes_ > 0) {
        auto got = read(out_.get(), to, bytes_);
        if (got <= 0) break;        // can't be: they are there
        to += got;
        bytes_ -= static_cast<size_t>(got);
    }
}

}  // namespace omx
