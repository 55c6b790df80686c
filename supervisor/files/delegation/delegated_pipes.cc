#include "supervisor/files/delegation/delegated_pipes.h"

#include <fcntl.h>
#include <sys/ioctl.h>

#include <filesystem>

#include "loader/dump/held_files.h"
#include "loader/os/local_files.h"
#include "loader/procfs/descriptor_info.h"

namespace omx {

using namespace delegation;

namespace {

// Whether one of the process's epoll instances watches a file with this inode number.
bool is_in_epoll(HomePid pid, uint64_t inode) {
    auto descriptors = descriptors_by_name(HomeTid(pid.value));
    auto [first, end] = descriptors.equal_range("anon_inode:[eventpoll]");
    return std::any_of(first, end, [&](auto& each) {
        return DescriptorInfo(pid, each.second).text().contains(fmt::format(" ino:{:x} ", inode));
    });
}

size_t unread_bytes(int pipe) {
    int bytes = 0;
    ioctl(pipe, FIONREAD, &bytes);
    return static_cast<size_t>(bytes);
}

Bytes take_all(int pipe) {
    Bytes data(unread_bytes(pipe));
    if (!data.empty()) data.resize(static_cast<size_t>(std::max<ssize_t>(0, read(pipe, data.data(), data.size()))));
    return data;
}

// A descriptor that we kept would hide the end of the stream from a reader, or the reader's exit from a writer.
UniqueFd find_pipe(FileId id, std::span<const PipeEnd> ends) {
    auto name = fmt::format("pipe:[{}]", id.inode);
    for (const auto& end : ends) {
        std::error_code gone;
        if (std::filesystem::read_symlink(fmt::format("/proc/{}/fd/{}", end.pid.value, end.fd), gone) != name) continue;
        auto copy = get_descriptor(HomeTid(end.pid.value), end.fd);
        if (copy && link_of_descriptor(copy.get()) == name) return copy;
    }
    return {};
}

constexpr std::chrono::seconds kShrinkAgain{1};

}  // namespace

// None if one of them needs the real pipe.
std::vector<PipeEnd> DelegatedPipes::ends_of(int fd, uint64_t inode) {
    std::vector<PipeEnd> ends;
    for (auto holder : scan_.holders_of(fd).value_or(std::vector<FileHolder>())) {
        auto copy = hooks_.borrow(holder);
        int flags = copy ? fcntl(copy.get(), F_GETFL) : -1;
        if ((flags & (O_RDWR | O_NONBLOCK | O_DIRECT | O_ASYNC | O_PATH)) || is_in_epoll(holder.pid, inode)) return {};
        ends.push_back({holder.pid, holder.fd, (flags & O_WRONLY) != 0});
    }
    return ends;
}

void DelegatedPipes::offer(FileHolder reader, int64_t asked) {
    auto copy = hooks_.borrow(reader);
    struct stat file{};
    if (!copy || !link_of_descriptor(copy.get()).starts_with("pipe:") || fstat(copy.get(), &file) < 0) return;
    FileId id{file.st_dev, file.st_ino};
    if (pipes_.size() >= kMaxPipes || has(id) || output_.holds(id) || unread_bytes(copy.get()) > kReservedPipeBytes / 4)
        return;
    shrink_returned();
    auto ticket = Allowance::of_large_pipes().take();
    if (!ticket) return;
    auto ends = ends_of(copy.get(), id.inode);
    auto writer = std::ranges::find(ends, true, &PipeEnd::writes);
    if (writer == ends.end() || std::ranges::all_of(ends, &PipeEnd::writes)) return;
    Pipe pipe{
        .enlargement = {std::move(*ticket), ends},
        .reader = open_without_blocking(copy.get(), O_RDONLY),
        .writer = std::make_shared<OutputStream>(OutputStream{open_without_blocking(copy.get(), O_WRONLY), id, true}),
        .author = {writer->pid, HomeTid()}};
    if (!pipe.reader || !pipe.writer->fd) return;
    int capacity = output_.original_size(*pipe.writer);
    if (capacity > kReservedPipeBytes || !output_.enlarge(*pipe.writer, kReservedPipeBytes)) return;
    returned_.erase(id);
    pipes_.emplace(++last_id_, std::move(pipe));
    hooks_.send(PipeOffer{last_id_, asked, static_cast<uint32_t>(capacity), std::move(ends)});
}

bool DelegatedPipes::apply(const PipeData& spilled) {
    auto found = pipes_.find(spilled.id);
    if (found == pipes_.end()) return false;
    output_.write(found->second.writer, found->second.author, spilled.data);
    return true;
}

bool DelegatedPipes::apply(const TakePipe& take) {
    auto found = pipes_.find(take.id);
    if (found == pipes_.end() || found->second.is_emptied) return false;
    auto& pipe = found->second;
    if (pipe.is_recalled || output_.holds(pipe.writer->id)) return hooks_.send(recall(take.id)), true;
    pipe.taken = take_all(pipe.reader.get());
    pipe.is_emptied = true;
    loop_.watch_readable(pipe.reader.get(), [this, id = take.id] { hooks_.send(recall(id)); });
    hooks_.send(PipeData{take.id, pipe.taken});
    return true;
}

// What others have written meanwhile goes last: a recall precedes any news of it, so no guest wrote after such news.
bool DelegatedPipes::apply(const ReturnPipe& returned) {
    auto entry = pipes_.extract(returned.id);
    if (!entry) return false;
    auto& pipe = entry.mapped();
    loop_.unwatch_readable(pipe.reader.get());
    auto data = returned.has_taken ? Bytes() : std::move(pipe.taken);
    data.insert(data.end(), returned.unread.begin(), returned.unread.end());
    if (pipe.is_emptied && !data.empty()) std::ranges::copy(take_all(pipe.reader.get()), std::back_inserter(data));
    if (!data.empty()) output_.write(pipe.writer, pipe.author, data);
    if (output_.shrink(*pipe.writer)) return true;
    returned_[pipe.writer->id] = std::move(pipe.enlargement);
    if (!shrinking_.is_set()) shrinking_.ring_in(kShrinkAgain);
    return true;
}

void DelegatedPipes::shrink_returned() {
    std::erase_if(returned_, [this](const auto& each) {
        OutputStream pipe{find_pipe(each.first, each.second.ends), each.first, true};
        return !pipe.fd || output_.shrink(pipe);
    });
    if (!returned_.empty() && !shrinking_.is_set()) shrinking_.ring_in(kShrinkAgain);
}

RecallPipe DelegatedPipes::recall(Id id) {
    auto& pipe = pipes_.at(id);
    pipe.is_recalled = true;
    loop_.unwatch_readable(pipe.reader.get());
    return {id};
}

bool DelegatedPipes::has(FileId id) const {
    return std::ranges::any_of(pipes_, [&](auto& each) { return each.second.writer->id == id; });
}

void DelegatedPipes::on_opened(FileId file) {
    for (const auto& [id, pipe] : pipes_)
        if (pipe.writer->id == file) hooks_.send(recall(id));
}

void DelegatedPipes::add_recalls(Bytes& body, bool of_all) {
    for (const auto& [id, pipe] : pipes_)
        if (!pipe.is_recalled && (of_all || (pipe.is_emptied && unread_bytes(pipe.reader.get()))))
            codec::append<FromHome>(body, recall(id));
}

void DelegatedPipes::clear() {
    while (!pipes_.empty()) apply(ReturnPipe{.id = pipes_.begin()->first, .has_taken = true});
}

}  // namespace omx
