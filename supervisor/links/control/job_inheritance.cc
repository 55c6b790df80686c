#include "supervisor/links/control/job_inheritance.h"

#include <poll.h>

#include <charconv>

#include "policy/files/policy_files.h"
#include "protocol/base/descriptor_io.h"
#include "protocol/transport/descriptor_message.h"
#include "supervisor/base/options/reasons.h"
#include "supervisor/links/control/control_client.h"
#include "supervisor/links/control/control_socket.h"
#include "supervisor/links/node/node_trust.h"

namespace omx {
namespace {

// The number is the version of JobStanding's encoding.
constexpr std::string_view kRequest = "inheritance-2 ";

// Each part is one of these bytes with at most one descriptor. The standing comes last, in a memfd.
enum class Part : uint8_t { messages = 1, stats, trace, tie, standing, unknown_process };

void send_part(int socket, Part part, int descriptor) {
    auto descriptors = std::span(&descriptor, descriptor < 0 ? 0 : 1);
    std::ignore = send_message(socket, std::as_bytes(std::span(&part, 1)), descriptors);
}

std::optional<JobStanding> read_standing(const UniqueFd& file) {
    constexpr size_t kMaxBytes = 16 << 20;
    return from_bytes<JobStanding>(read_memory_file(file.get(), kMaxBytes).value_or(Bytes()));
}

// The new supervisor has the caller's rights, so another user must not choose whom it trusts, or where it writes.
JobInheritance harmless_part_of(JobStanding theirs) {
    theirs.options.rules.policy = load_policy().policy;
    return {.standing = {.options = std::move(theirs.options)}};
}

}  // namespace

void JobInheritance::pass_to(RunOptions& job) const {
    auto given = std::exchange(job.options(), standing.options);
    job.allows_richer_cpus |= given.allows_richer_cpus;
    if (given.when_lost) job.when_lost = given.when_lost;
    if (standing.trusts_other_users) trust_other_users(true);
    job.balancing = {.daemon = standing.daemon,
                     .messages = messages.get(),
                     .stats = stats.get(),
                     .trace = trace.get(),
                     .tie = tie.get()};
}

std::optional<HomePid> asks_for_inheritance(std::string_view request) {
    HomePid pid;
    if (!request.starts_with(kRequest)) return std::nullopt;
    std::from_chars(request.begin() + kRequest.size(), request.end(), pid.value);
    return pid;
}

void send_inheritance(int socket, const JobStanding& standing, const std::array<int, 4>& descriptors) {
    const auto file = make_memory_file("omxsup-standing", to_bytes(standing));
    if (!file) return;
    auto part = std::to_underlying(Part::messages);
    for (int descriptor : descriptors) {
        if (descriptor >= 0) send_part(socket, Part{part}, descriptor);
        part++;
    }
    send_part(socket, Part::standing, file->get());
}

void send_no_inheritance(int socket) { send_part(socket, Part::unknown_process, -1); }

Result<std::optional<JobInheritance>> ask_for_inheritance(pid_t supervisor, HomePid pid) {
    auto peer = reach_supervisor(supervisor);
    if (!peer) return std::unexpected(Error{peer.error().what, ESRCH});
    auto request = fmt::format("{}{}", kRequest, pid.value);
    peer->link->send(FrameType::library, 0, View(std::as_bytes(std::span(request))));
    JobInheritance all;
    std::array slots{&all.messages, &all.stats, &all.trace, &all.tie};
    for (;;) {
        pollfd answer{peer->link->fd(), POLLIN, 0};
        if (poll(&answer, 1, -1) < 0)
            return fail(fmt::format("process {}: {}", pid.value, Reason(Cause::called_off).text));
        // A stream socket keeps messages with descriptors apart.
        auto message = receive_message(answer.fd);
        if (!message || message->data.size() != 1) return std::nullopt;
        auto part = static_cast<Part>(message->data[0]);
        if (part == Part::unknown_process)
            return std::unexpected(Error{fmt::format("process {}: {}", pid.value, kNotInThisJob), ESRCH});
        if (part < Part::messages || part > Part::standing || message->descriptors.size() != 1) return std::nullopt;
        if (part != Part::standing) {
            *slots.at(std::to_underlying(part) - 1U) = std::move(message->descriptors[0]);
            continue;
        }
        auto standing = read_standing(message->descriptors[0]);
        if (!standing) return std::nullopt;
        if (!is_trusted_user(peer->user)) return harmless_part_of(std::move(*standing));
        all.standing = std::move(*standing);
        return all;
    }
}

}  // namespace omx
