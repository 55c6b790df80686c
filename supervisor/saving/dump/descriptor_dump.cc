#include "supervisor/saving/dump/descriptor_dump.h"

#include <fcntl.h>
#include <linux/kcmp.h>
#include <linux/magic.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>

#include <algorithm>

#include "loader/dump/held_files.h"
#include "loader/os/task_status.h"
#include "loader/procfs/descriptor_info.h"
#include "protocol/base/pidfd.h"
#include "protocol/base/stderr.h"
#include "supervisor/saving/dump/kernel_objects.h"
#include "supervisor/saving/dump/process_census.h"

namespace omx {
namespace {

// An open file description, by a copy of its first descriptor.
struct HeldFile {
    UniqueFd copy;
    pid_t home_pid = 0;
    int number = 0;
    std::string link;
    DescriptorInfo info;
    struct stat facts{};
    SavedOpenFile saved;
    std::string leads_out;  // What it is, if it can only be a stream of `omxsup restore`.
    std::optional<uint32_t> index;
    std::vector<SavedEpollItem> watched;  // Those that no process has claimed yet.

    [[nodiscard]] FileId id() const { return {facts.st_dev, facts.st_ino}; }
    [[nodiscard]] bool reads() const { return (saved.flags & O_ACCMODE) != O_WRONLY; }
    [[nodiscard]] bool writes() const { return (saved.flags & O_ACCMODE) != O_RDONLY; }
    [[nodiscard]] bool is_terminal() const { return omx::is_terminal(facts); }
    [[nodiscard]] bool has_hung_up() const {
        pollfd other_end{copy.get(), 0, 0};
        return !leads_out.empty() && poll(&other_end, 1, 0) > 0;
    }
    // A restore may override the mode of the user's own files.
    [[nodiscard]] bool may_be_opened_again() const {
        return (facts.st_uid == geteuid() && facts.st_gid == getegid()) || (saved.flags & O_PATH) ||
               access(link.c_str(), R_OK | (writes() ? W_OK : 0)) == 0;
    }
    [[nodiscard]] bool has_its_name() const {
        struct stat named{};
        return link.starts_with('/') && lstat(link.c_str(), &named) == 0 && FileId{named.st_dev, named.st_ino} == id();
    }
};

// A shell keeps a stream there while a command redirects it. In another program it is an ordinary descriptor.
bool is_put_aside_by_shell(const SavedProcess& process, const SavedDescriptor& descriptor) {
    constexpr std::array<std::string_view, 8> kShells{"sh", "dash", "bash", "zsh", "ksh", "ksh93", "mksh", "busybox"};
    auto program = process.program.text();
    return descriptor.number >= 10 && descriptor.closes_on_exec &&
           std::ranges::count(kShells, std::string_view(program).substr(program.rfind('/') + 1));
}

class DescriptorDump {
public:
    DescriptorDump(SavedJob& job, FileContents& contents, const OutsideHolders& outside)
        : job_(job), contents_(contents), outside_(outside) {}

    Result<StreamsState> run(const StandardStreams& at_its_start) {
        for (auto& process : job_.processes)
            if (!process.is_zombie) OMX_TRY(collect(process));
        note_standard_streams(at_its_start);
        for (auto& file : held_) {
            auto object = object_of(file);
            if (!object) return refuse(file.home_pid, file.number, object.error().what);
            file.saved.object = *object;
        }
        for (auto& process : job_.processes)
            for (auto& descriptor : process.descriptors) OMX_TRY(assign(process, descriptor));
        for (const auto& file : held_)
            if (!file.watched.empty())
                return refuse(file.home_pid, file.number, "an epoll that watches a closed descriptor");
        return std::ranges::any_of(held_, &HeldFile::has_hung_up) ? StreamsState::hung_up : StreamsState::open;
    }

private:
    static std::unexpected<Error> refuse(pid_t home_pid, int number, std::string_view what) {
        return refusal_about(home_pid, fmt::format("descriptor {} is {}", number, what));
    }
    uint32_t add(SavedObject object) {
        job_.objects.push_back(std::move(object));
        return static_cast<uint32_t>(job_.objects.size() - 1);
    }

    // Until `assign`, a descriptor's file is an index of `held_`.
    Status collect(SavedProcess& process) {
        pid_t pid = process.home_pid;
        auto pidfd = open_pidfd(pid);
        for (const auto& [link, number] : descriptors_by_name(HomeTid(pid))) {
            HeldFile file{UniqueFd(static_cast<int>(syscall(SYS_pidfd_getfd, pidfd.get(), number, 0))), pid, number,
                          link, DescriptorInfo(HomePid(pid), number)};
            if (!file.copy || fstat(file.copy.get(), &file.facts) < 0)
                return refuse(pid, number, fail_errno("out of reach").error().what);
            auto flags = file.info.flags();
            if ((flags & O_ASYNC) || file.info.text().contains(" LEASE "))
                return refuse(pid, number, "set up to send signals");
            file.saved = {.flags = flags & ~O_CLOEXEC, .offset = file.info.offset()};
            file.watched = epoll_items_in(file.info.text());
            SavedDescriptor descriptor{number, static_cast<uint32_t>(held_.size()), (flags & O_CLOEXEC) != 0};
            for (const auto& lock : locks_in(file.info))
                (lock.kind == SavedLock::Kind::of_process ? descriptor.locks : file.saved.locks).push_back(lock);
            auto& relatives = by_inode_[file.id()];
            auto same = std::ranges::find_if(relatives, [&](uint32_t other) {
                return syscall(SYS_kcmp, getpid(), getpid(), KCMP_FILE, file.copy.get(), held_[other].copy.get()) == 0;
            });
            if (same != relatives.end()) descriptor.file = *same;
            if (same == relatives.end()) relatives.push_back(descriptor.file), held_.push_back(std::move(file));
            process.descriptors.push_back(std::move(descriptor));
        }
        std::ranges::sort(process.descriptors, {}, &SavedDescriptor::number);
        return {};
    }

    Result<uint32_t> object_of(HeldFile& file) {
        auto type = file.facts.st_mode & S_IFMT;
        if (file.link.starts_with("anon_inode:")) return anonymous_inode(file);
        bool is_of_kernel = file.link.starts_with("/proc/") || file.link.starts_with("/sys/");
        if ((file.saved.flags & O_PATH) || type == S_IFDIR || is_of_kernel) return plain_path(file);
        if (file.is_terminal()) return file.leads_out = "a terminal", 0;
        if (type == S_IFIFO) return pipe(file);
        if (type == S_IFSOCK) return socket(file);
        if (type == S_IFREG) return regular_file(file);
        OMX_TRY(check_device(file.link));
        return add(SavedPath{RawText(file.link)});
    }

    [[nodiscard]] bool is_member(pid_t pid) const {
        return std::ranges::count(job_.processes, pid, &SavedProcess::pid);
    }

    Result<uint32_t> anonymous_inode(const HeldFile& file) {
        if (auto other = file.link == kEventFdLink ? outside_.sharer_of(file.link, file.copy.get()) : std::nullopt)
            return fail(fmt::format("an eventfd that process {} outside the job has too", other->value));
        auto object = OMX_VALUE(read_anonymous_inode(file.copy.get(), file.link, file.info));
        const auto* process = std::get_if<SavedPidFd>(&object);
        if (process && !is_member(process->pid)) return fail("a pidfd of a process outside the job");
        return add(std::move(object));
    }

    Result<uint32_t> plain_path(const HeldFile& file) {
        bool is_of_proc = file.link.starts_with("/proc/") || file.link == "/proc";
        auto pid = is_of_proc ? static_cast<pid_t>(std::strtol(
                                    file.link.c_str() + file.link.find('c') + 1 + (file.link != "/proc"), nullptr, 10))
                              : 0;
        // The thread may have ended.
        bool is_there = access(fmt::format("/proc/{}/root{}", file.home_pid, file.link).c_str(), F_OK) == 0;
        if (is_of_proc ? !is_there || (pid && !is_member(pid)) : !file.has_its_name() || !file.may_be_opened_again())
            return fail(fmt::format("{}, which could not be opened again", printable(file.link)));
        bool is_listed = S_ISDIR(file.facts.st_mode) && file.saved.offset && !is_of_proc;
        // Its offsets there count the entries that it had when it was opened.
        if (struct statfs system{};
            is_listed && fstatfs(file.copy.get(), &system) == 0 && system.f_type == OVERLAYFS_SUPER_MAGIC)
            return fail_for_now(
                fmt::format("{}, a directory of an overlay that is being listed", printable(file.link)));
        return add(SavedPath{RawText(file.link), is_listed ? file.facts.st_ino : 0});
    }

    Result<uint32_t> regular_file(HeldFile& file) {
        constexpr long kQueueMagic = 0x19800202, kSecretMagic = 0x5345434d;
        if (struct statfs system{};
            fstatfs(file.copy.get(), &system) == 0 && (system.f_type == kQueueMagic || system.f_type == kSecretMagic))
            return fail(system.f_type == kQueueMagic ? "a POSIX message queue" : "secret memory");
        // NFS renames an open file instead of deleting it.
        bool is_unnamed = file.facts.st_nlink == 0 || file.link.substr(file.link.rfind('/') + 1).starts_with(".nfs0") ||
                          is_monitoring_file(file.link);
        auto other = is_unnamed && file.writes() ? outside_.holder_of(file.link, file.facts.st_ino) : std::nullopt;
        if (!is_unnamed && !file.may_be_opened_again())
            return file.leads_out = fmt::format("{}, which this user could not open again", printable(file.link)), 0;
        if (other)
            return file.leads_out = fmt::format("a deleted file that process {} outside the job has too", other->value),
                   0;
        if (!is_unnamed && !file.writes() && is_name_service_cache(file.link))
            return contents_.add_whole_library(file.copy.get(), file.link);
        auto object = is_unnamed            ? contents_.add_unnamed_file(file.copy.get(), file.link)
                      : file.has_its_name() ? contents_.add_data_file(file.copy.get(), file.link, file.writes())
                                            : fail("which cannot be found by that name");
        return object ? object : fail(fmt::format("{}, {}", printable(file.link), object.error().what));
    }

    // Its reader may have ended just now, as `tee` does at a shutdown.
    [[nodiscard]] bool is_output_of_root(const HeldFile& file) const {
        const auto& standard = standard_streams_.front();
        return standard[STDOUT_FILENO] == file.id() || standard[STDERR_FILENO] == file.id();
    }

    Result<uint32_t> pipe(HeldFile& file) {
        int reader = -1, writer = -1;
        for (auto index : by_inode_[file.id()]) {
            if (held_[index].reads()) reader = held_[index].copy.get();
            if (held_[index].writes()) writer = held_[index].copy.get();
        }
        pollfd other_end{file.copy.get(), 0, 0};
        bool awaits_writer = writer < 0 && poll(&other_end, 1, 0) == 0 && is_at_its_end(reader);
        bool leads_out = reader >= 0 && writer >= 0 ? outside_.holder_of(file.link, file.facts.st_ino).has_value()
                                                    : !awaits_writer && poll(&other_end, 1, 0) == 0;
        if (leads_out || (reader < 0 && is_output_of_root(file)) ||
            (file.has_its_name() && file.facts.st_uid != geteuid()))
            return file.leads_out = "a pipe to a process outside the job", 0;
        if (auto known = objects_.find(file.id()); known != objects_.end()) return known->second;
        auto saved = OMX_VALUE(read_pipe(file.copy.get(), reader));
        auto has_packets = [this](uint32_t index) { return held_[index].saved.flags & O_DIRECT; };
        if (!saved.content.bytes.empty() && std::ranges::any_of(by_inode_[file.id()], has_packets))
            return fail_for_now("a pipe that holds packets");
        saved.awaits_writer = awaits_writer;
        if (file.has_its_name()) saved.path = RawText(file.link);
        return objects_[file.id()] = add(std::move(saved));
    }

    Result<uint32_t> socket(HeldFile& file) {
        auto facts = OMX_VALUE(inspect_socket(file.copy.get(), file.facts.st_ino));
        if (facts.is_listening) {
            auto listener = read_listener(file.copy.get(), facts);
            return listener ? Result<uint32_t>(add(std::move(*listener))) : std::unexpected(listener.error());
        }
        if (!facts.is_connected) return fail_for_now("a socket that is not connected");
        if (leads_to_name_service(facts)) {
            facts.peer = 0;
            facts.shutdown = 3;
        }
        FileId peer{file.facts.st_dev, facts.peer};
        if (facts.peer ? !by_inode_.contains(peer)
                       : (!facts.shutdown && facts.type != SOCK_DGRAM) || is_output_of_root(file))
            return file.leads_out = "a connection to a process outside the job", 0;
        auto end = OMX_VALUE(read_socket_end(file.copy.get(), facts));
        file.saved.is_second_end = objects_.contains(peer);
        if (!file.saved.is_second_end) return objects_[file.id()] = add(SavedSocketPair{facts.type, std::move(end)});
        std::get<SavedSocketPair>(job_.objects[objects_[peer]]).second = std::move(end);
        return objects_[peer];
    }

    // The first process that has the file as a standard stream decides which one it is.
    std::optional<uint8_t> stream_number(const SavedProcess& process, const SavedDescriptor& descriptor,
                                         const HeldFile& file) {
        for (const auto& standard : standard_streams_) {
            auto is_there = [&](int number) {
                return number < 3 && standard.at(static_cast<size_t>(number)) == file.id();
            };
            if (is_there(descriptor.number)) return descriptor.number;
            if (file.is_terminal() && descriptor.number > 2) return SavedStream::kTerminal;
            for (uint8_t number : std::array<uint8_t, 3>{1, 2, 0})
                if (is_there(number) && (number || !descriptor.number || !file.writes())) return number;
        }
        if (!is_put_aside_by_shell(process, descriptor) || !is_only_unknown_stream(file)) return std::nullopt;
        for (uint8_t number = file.writes() ? 1 : 0; number < 3; number++)
            if (streams_.try_emplace(number, file.id()).first->second == file.id()) return number;
        return std::nullopt;
    }

    Status assign_stream(const SavedProcess& process, SavedDescriptor& descriptor, const HeldFile& file) {
        auto number = stream_number(process, descriptor, file);
        if (!number || (!file.is_terminal() && streams_.try_emplace(*number, file.id()).first->second != file.id()))
            return refuse(process.home_pid, descriptor.number,
                          descriptor.number < 3 || descriptor.closes_on_exec
                              ? file.leads_out
                              : fmt::format("{}; a job that has only inherited it can be started with {}>&-",
                                            file.leads_out, descriptor.number));
        if (termios modes{}; file.is_terminal() && tcgetattr(file.copy.get(), &modes) == 0) {
            job_.terminal_modes = {modes.c_iflag, modes.c_oflag, modes.c_cflag, modes.c_lflag};
            std::ranges::copy(modes.c_cc, job_.terminal_keys.begin());
        }
        if (int unread = 0; *number == STDIN_FILENO && !file.is_terminal() &&
                            ioctl(file.copy.get(), FIONREAD, &unread) == 0 && unread &&
                            !std::exchange(has_warned_, true))
            print_to_stderr(
                "omxsup: warning: the job's standard input is a pipe from outside with unread data, which is not "
                "saved; the restored job reads on from the input of `omxsup restore`\n");
        descriptor.file = static_cast<uint32_t>(job_.files.size());
        job_.files.push_back({.object = add(SavedStream{*number}), .flags = file.saved.flags});
        return {};
    }

    Status assign(const SavedProcess& process, SavedDescriptor& descriptor) {
        auto& file = held_[descriptor.file];
        if (!file.leads_out.empty()) return assign_stream(process, descriptor, file);
        if (!file.index) file.index = job_.files.size(), job_.files.push_back(file.saved);
        descriptor.file = *file.index;
        // An epoll knows a file together with its number, so a process that has it there adds it again.
        std::erase_if(file.watched, [&](const SavedEpollItem& item) {
            kcmp_epoll_slot slot{static_cast<uint32_t>(descriptor.number), static_cast<uint32_t>(item.number), 0};
            bool is_its =
                syscall(SYS_kcmp, process.home_pid, process.home_pid, KCMP_EPOLL_TFD, item.number, &slot) == 0 &&
                !std::ranges::count(descriptor.watched, item.number, &SavedEpollItem::number);
            return is_its && (descriptor.watched.push_back(item), true);
        });
        return {};
    }

    // Without a supervisor, the parent may show where a redirected stream belongs.
    void note_standard_streams(const StandardStreams& at_its_start) {
        HomePid first(job_.processes.front().home_pid);
        if (at_its_start != StandardStreams()) standard_streams_.push_back(at_its_start);
        for (const auto& process : job_.processes)
            standard_streams_.push_back(standard_streams_of(HomePid(process.home_pid)));
        standard_streams_.push_back(standard_streams_of(parent_of(first)));
    }

    // Of two, nothing would tell which is stdout.
    [[nodiscard]] bool is_only_unknown_stream(const HeldFile& file) const {
        return std::ranges::none_of(held_, [&](const HeldFile& other) {
            auto has_it = [&](const StandardStreams& each) { return std::ranges::count(each, other.id()) > 0; };
            return !other.leads_out.empty() && !other.is_terminal() && other.id() != file.id() &&
                   other.writes() == file.writes() && std::ranges::none_of(standard_streams_, has_it);
        });
    }

    SavedJob& job_;
    FileContents& contents_;
    const OutsideHolders& outside_;
    std::vector<HeldFile> held_;
    std::map<FileId, std::vector<uint32_t>> by_inode_;
    std::map<FileId, uint32_t> objects_;  // Of pipes and sockets.
    std::vector<StandardStreams> standard_streams_;
    std::map<uint8_t, FileId> streams_;
    bool has_warned_ = false;
};

}  // namespace

Result<StreamsState> dump_descriptors(SavedJob& job, const StandardStreams& at_its_start, FileContents& contents,
                                      const OutsideHolders& outside) {
    return DescriptorDump(job, contents, outside).run(at_its_start);
}

}  // namespace omx
