#include "supervisor/migration/between_nodes/relay_target.h"
#include "loader/dump/original_files.h"

#include <fcntl.h>
#include <sys/socket.h>

#include "protocol/base/present.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/base/os/spare_descriptors.h"
#include "supervisor/base/slow_io/served_file.h"
#include "supervisor/files/contents/file_server.h"
#include "supervisor/forwarding/signals/signal_router.h"
#include "supervisor/forwarding/syscalls/syscall_server.h"
#include "supervisor/lifecycle/tasks/termination.h"
#include "supervisor/links/node/node_session.h"
#include "supervisor/links/node/old_copies.h"
#include "supervisor/migration/between_nodes/deputy_handovers.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"
#include "supervisor/process/tracing/deputy_injector.h"

namespace omx {
namespace {

constexpr size_t kLinkQueueBytes = 4 << 20;
constexpr std::chrono::milliseconds kProbePause{5};
// The image and the kill must not overtake pages.
constexpr auto kInOrder = Link::Priority::bulk;

}  // namespace

void RelayTarget::on_connection(HomePid pid, PeerConnection connection) {
    waiting_.emplace_back(pid, std::move(connection));
}

void RelayTarget::forget(HomePid pid) {
    if (auto found = arrivals_.find(pid); found != arrivals_.end()) give_up(found->second, "");
}

void RelayTarget::begin(HomePid pid, PeerConnection connection) {
    auto& arrival = arrivals_[pid] = {pid, std::make_unique<RelayChannel>(std::move(connection), loop_, [] {})};
    Parcel hello;
    hello.put(RelayNode{setup_.node_name, setup_.node_address, setup_.node_cpu, setup_.node_features,
                        setup_.node_limits, setup_.token});
    arrival.channel->link().send(FrameType::hello, 0, View(hello.values()));
}

void RelayTarget::tend() {
    for (auto at = arrivals_.begin(); at != arrivals_.end();) {
        auto& arrival = at->second;
        if (arrival.channel && !hooks_.takes_guests()) give_up(arrival, "it takes no guests now, or does not answer");
        bool has_arrived = arrival.channel && hear_source(arrival);
        if (!arrival.channel && session_.is_up()) probe(arrival);
        at = has_arrived || (!arrival.channel && !session_.is_up()) ? arrivals_.erase(at) : std::next(at);
    }
    std::erase_if(waiting_, [this](auto& each) {
        if (!hooks_.takes_guests() || table_.process(each.first)) return true;
        if (arrivals_.contains(each.first) || old_copies_.has_old_copy(each.first)) return false;
        return begin(each.first, std::move(each.second)), true;
    });
}

// ---- what the source says ----

// Returns true when the process is ours. While the link is full, the pages wait at the source.
bool RelayTarget::hear_source(Arrival& arrival) {
    auto& source = arrival.channel->link();
    for (size_t bytes = 0; arrival.channel;) {
        bool has_room = link_.queued_bytes() < kLinkQueueBytes || arrival.stage == Arrival::Stage::restored;
        arrival.channel->listen(has_room);
        // Other guests' calls get their turn in between.
        if ((!has_room || bytes >= kLinkQueueBytes / 4) && !source.has_buffered_frame()) break;
        auto frame = source.receive();
        if (!frame && commit(arrival)) return true;
        if (frame && !*frame) break;
        if (frame) bytes += present(*frame).body.size();
        auto fine = frame ? on_source_frame(arrival, present(*frame)) : std::unexpected(frame.error());
        if (!fine) give_up(arrival, fine.error().what);
    }
    return false;
}

Status RelayTarget::on_source_frame(Arrival& arrival, const Frame& frame) {
    if (frame.type != FrameType::expect && frame.type != FrameType::arrival) {
        link_.send(frame.type, 0, frame.body, kInOrder);
        return {};
    }
    auto parcel = OMX_VALUE(Parcel::receive(arrival.channel->parcels()));
    auto files = parcel.take<std::vector<RelayedFile>>();
    return frame.type == FrameType::expect ? pass_expect(arrival, frame.body, files)
                                           : pass_image(arrival, frame.body, files);
}

Result<FileKey> RelayTarget::register_file(HomePid pid, const RelayedFile& relayed) {
    int file = relayed.file->get();
    UniqueFd copy(fcntl(file, F_DUPFD_CLOEXEC, STDERR_FILENO + 1));
    auto key = copy ? file_server_.register_for_image(pid, std::move(copy)) : fail_errno("a file that it maps");
    if (key && relayed.watch == KeptFiles::Watch::shared) kept_.watch({pid, 0}, *key, file);
    // A served file is watched from the start, and a writer would outdate its copy at once.
    if (key && relayed.watch == KeptFiles::Watch::written && !ServedFile::behind(file)) file_server_.note_writer(file);
    if (!is_path_only(file)) relayed.file->reset();  // A process may map hundreds of files.
    return key;
}

Status RelayTarget::pass_expect(Arrival& arrival, View body, const std::vector<RelayedFile>& files) {
    auto expect = OMX_VALUE(decode<ExpectFrame>(body));
    const PidView ids(arrival.pid);
    OMX_TRY(ids.may_go_to(setup_.node_features));
    expect.inner = ids.inner_pid();
    expect.files.clear();
    if (!setup_.node_features.has(Feature::families)) expect.family = {};
    if (!expect.family && expect.rooms.size() > kMostRooms) expect.rooms.clear();
    for (const auto& relayed : files)
        if (auto key = relayed.file ? register_file(arrival.pid, relayed) : fail("")) expect.files.push_back(*key);
    arrival.answers_due++;
    link_.send(FrameType::expect, 0, expect);
    file_server_.note_image_sent(arrival.pid);
    return {};
}

Status RelayTarget::pass_image(Arrival& arrival, View body, const std::vector<RelayedFile>& files) {
    auto frame = decode<ArrivalFrame>(body);
    auto image = OMX_VALUE(frame ? Image::decode(frame->image) : std::unexpected(frame.error()));
    if (table_.threads().size() + image.threads.size() > setup_.limits.deputies ||
        !can_spare_descriptor(WantedFor::process))
        return fail("its supervisor has too many processes");
    for (size_t i = 0; i < files.size(); i++) {
        auto& key = image.files.at(i);
        if (key.device == 0) key.inode = file_server_.next_handle()++;  // Memory that it could share.
        key = OMX_VALUE(files[i].file ? register_file(arrival.pid, files[i]) : key);
    }
    OMX_TRY(PidView(arrival.pid).add_to(image));
    auto renamed = to_bytes(image);
    frame->image = renamed;
    link_.send(FrameType::arrival, 0, *frame, kInOrder);
    file_server_.note_image_sent(arrival.pid);
    arrival.stage = Arrival::Stage::restoring;
    arrival.end_will_be_reported = true;
    arrival.answers_due = 0;  // The node stops preparing when it gets the image.
    return {};
}

// ---- what the node says ----

bool RelayTarget::intercepts(const Frame& frame) {
    using enum FrameType;
    if (arrivals_.empty()) return false;
    if (frame.type == proc_told) return on_probe_answer(frame);
    if (!std::ranges::count(std::array{expected, held, ready, image_done, gone, lost}, frame.type)) return false;
    auto found = arrivals_.find(Reader(frame.body).get<HomePid>());
    if (found == arrivals_.end()) return false;
    if (auto fine = on_node_frame(found->second, frame); !fine) give_up(found->second, fine.error().what);
    return true;
}

// What goes on to the source's node is checked, because a malformed frame would end that link.
Status RelayTarget::on_node_frame(Arrival& arrival, const Frame& frame) {
    auto body = frame.body;
    auto ready = to_bytes(ReadyFrame{arrival.pid, {}});  // Home has every file, so none travels as memory.
    if (frame.type == FrameType::expected) {
        auto expected = decode<ExpectedFrame>(body);
        if (arrival.answers_due > 0) arrival.answers_due--;
        if (!expected) return std::unexpected(expected.error());
        arrival.end_will_be_reported |= expected->has_rooms;
    } else if (frame.type == FrameType::held) {
        OMX_TRY(decode<HeldFrame>(body));
    } else if (frame.type == FrameType::ready) {
        body = ready;
    } else {
        auto done = frame.type == FrameType::image_done ? decode<ImageDone>(body) : fail("it was killed there");
        arrival.end_was_reported |= !done || !done->error.empty();
        if (!done || !done->error.empty()) return fail(done ? done->error : done.error().what);
        if (arrival.stage != Arrival::Stage::restoring) return fail("it claims a process that it cannot have yet");
        arrival.stage = Arrival::Stage::restored;
    }
    if (arrival.channel) arrival.channel->link().send(frame.type, 0, body);
    return {};
}

// ---- the end ----

// The source has closed the channel. It has sent the deputy before, unless it has aborted the relay.
bool RelayTarget::commit(Arrival& arrival) {
    auto parcel = arrival.stage == Arrival::Stage::restored ? Parcel::receive(arrival.channel->parcels()) : fail("");
    RelayedState state;
    auto threads = parcel ? handovers_.take(*parcel, state) : std::vector<ParkedThread>();
    if (threads.empty()) return false;
    send(arrival.channel->parcels(), "+", 1, MSG_NOSIGNAL | MSG_DONTWAIT);
    start_guest(*table_.process(arrival.pid), state);
    handovers_.resume(threads);
    for (const auto& thread : threads) {
        if (auto* t = table_.thread(thread.tid); t && t->call.is_idle()) syscalls_.run_waiting(*t);
        // The deputy of a stopped process has worked for the migration all the same.
        if (auto* t = table_.thread(thread.tid); t && t->process->stopped) interrupt(*t);
    }
    return true;
}

void RelayTarget::start_guest(DeputyProcess& p, const RelayedState& state) {
    record_event(FlightEvent::migration_commit, p.pid.value);
    p.moves++;
    for (const auto& [at, data] : state.outputs)
        link_.send(FrameType::written, 0, PagesFrame{.pid = p.pid, .address = at.value, .last = false, .data = data});
    for (const auto& thread : state.threads) {
        auto* t = table_.thread(thread.tid);
        if (!t) continue;
        t->interrupted = thread.interrupted;
        if (!thread.more_signals) t->new_mask = thread.blocked;
    }
    registry_.resume(p, Resumption::moved_on);
    signals_.tell_of_signals(p, state.signals);
    if (p.stopped) link_.send(FrameType::freeze, 0, FreezeFrame{p.pid, true});
    link_.send(FrameType::go_on, 0, KillFrame{p.pid});
}

// Until the node has dropped what it has of the process, that counts as an old copy, and so no other move begins.
void RelayTarget::give_up(Arrival& arrival, const std::string& why) {
    auto channel = std::move(arrival.channel);
    if (!channel) return;
    channel->link().send(FrameType::image_done, 0,
                         ImageDone{arrival.pid, fmt::format("node {}: {}", setup_.node_name, why)});
    kept_.forget(arrival.pid);
    file_server_.release_unsent(arrival.pid);
    old_copies_.note_old_copy(arrival.pid);
}

// A node does not report the end of a stub that has got nothing yet, so it is asked until it knows no such process.
void RelayTarget::probe(Arrival& arrival) {
    if (arrival.answers_due > 0 || arrival.probe) return;
    if (monotonic_seconds() < arrival.next_probe) return void(probe_timer_.ring_in(kProbePause));
    auto pid = arrival.pid;
    arrival.probe = session_.new_query_id();
    link_.send(FrameType::kill, 0, KillFrame{pid}, kInOrder);
    ProcAsk ask{.pid = pid, .task = HomeTid(pid.value), .file = static_cast<uint8_t>(ProcFile::stat), .data = {}};
    link_.send(FrameType::proc_ask, arrival.probe, ask, kInOrder);
}

// An older node also denies a process that it has killed and not yet reported.
bool RelayTarget::on_probe_answer(const Frame& frame) {
    auto found = std::ranges::find(arrivals_, frame.id, [](const auto& each) { return each.second.probe; });
    if (found == arrivals_.end() || !frame.id) return false;
    auto& arrival = found->second;
    arrival.probe = 0;
    arrival.next_probe = monotonic_seconds() + std::chrono::duration<double>(kProbePause).count();
    auto told = decode<ProcTold>(frame.body);
    if (!told || told->error != ESRCH || (arrival.end_will_be_reported && !arrival.end_was_reported)) return true;
    auto pid = arrivals_.extract(found).key();
    const auto* p = table_.process(pid);
    termination_.on_gone({.pid = pid, .in_all = p ? p->used : CpuTimeUsed()});
    return true;
}

}  // namespace omx
