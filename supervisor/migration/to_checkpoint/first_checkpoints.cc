#include "supervisor/migration/to_checkpoint/first_checkpoints.h"

#include "loader/image/image_check.h"
#include "loader/os/task_status.h"
#include "loader/pages/family.h"
#include "protocol/base/masks.h"
#include "protocol/base/present.h"
#include "supervisor/base/options/job_setup.h"
#include "supervisor/migration/to_checkpoint/unshared_memory.h"
#include "supervisor/process/records/migration_registry.h"
#include "supervisor/process/records/process_table.h"

namespace omx {
namespace {

// An image for a node differs from one for home in these.
void turn_homewards(Image& image) {
    image.handled = 0;
    for (int signal = 1; signal <= std::ssize(image.actions); signal++)
        if (image.actions.at(static_cast<size_t>(signal - 1)).handler > 1) image.handled |= bit(signal);
    for (auto& thread : image.threads) put_back_in_interrupted_call(thread);
}

}  // namespace

Status FirstCheckpoints::reserve(Process& p, Protection& guest, uint64_t shared_bytes) {
    TaskStatus status(p.pid);
    uint64_t bytes = (status.number("RssAnon").value_or(0) + status.number("VmSwap").value_or(0)) << 10;
    bytes -= std::min(bytes, shared_bytes);
    auto store = protections_.store_of(guest);
    return store ? (*store)->reserve(bytes, protections_.disk_budget_of(guest)) : std::unexpected(store.error());
}

Result<Checkpoint> FirstCheckpoints::checkpoint_of(Image image, const Departure* departure) {
    OMX_TRY(adopt_unshared_memory(image, shared_, table_, departure && departure->company->all.size() == 1));
    return Checkpoint::of(std::move(image), {}, kept_);
}

Status FirstCheckpoints::may_leave(Process& p, const Image& image) {
    if (protections_.mode_of(p) != RecoverMode::always) return {};
    auto trial = setup_.node_features.has(Feature::checkpoints) ? checkpoint_of(image, p.departure.get())
                                                                : fail(std::string(kNodeTakesNoCheckpoints));
    auto may = trial ? Status() : std::unexpected(trial.error());
    if (may && p.departure) may = reserve(p, protections_.begin_stay(p, RecoverMode::always));
    return may ? may : fail(fmt::format("it must always be recoverable, and {}", may.error().what));
}

// Null if the guest is exposed, or needs no protection.
Protection* FirstCheckpoints::begin(Process& p, Result<Checkpoint> checkpoint) {
    auto* reserved = protections_.find(p.pid);
    auto pages = reserved ? std::exchange(reserved->pages, std::nullopt) : std::nullopt;
    auto& guest = protections_.begin_stay(p, protections_.mode_of(p));
    if (checkpoint && !checkpoint->unmappable_files().empty())
        checkpoint = fail("a file that it maps cannot be kept open");
    if (checkpoint) turn_homewards(checkpoint->image);
    if (auto noted = checkpoint ? checkpoint->note_threads(p) : Status(); !noted)
        checkpoint = std::unexpected(noted.error());
    if (!checkpoint) {
        give_up(p, guest, checkpoint.error().what);
        return nullptr;
    }
    guest.pages = std::move(pages);
    guest.begin_epoch(std::move(*checkpoint));
    return &guest;
}

void FirstCheckpoints::on_new_program(Process& p, const Image& image) {
    if (!is_wanted_for(p)) return;
    auto body = to_bytes(image);
    auto copy = Image::decode(View(body));
    auto* guest =
        begin(p, copy ? Checkpoint::of(std::move(*copy), std::move(body), kept_) : std::unexpected(copy.error()));
    if (!guest) return;
    auto& checkpoint = present(guest->epoch).checkpoint;
    checkpoint.has_pages = false;
    checkpoint.actions = ActionChanges(checkpoint.image, true);
}

void FirstCheckpoints::on_departure(Process& p, Departure& departure) {
    if (!is_wanted_for(p)) return;
    auto* guest = begin(p, checkpoint_of(std::move(departure.capture.image), &departure));
    if (!guest) return;
    present(guest->epoch).checkpoint.monotonic = departure.monotonic;
    auto shared = shared_pages(p.pid, departure.precopy.family().rooms);
    auto room = reserve(p, *guest, bytes_of(shared));
    if (room) room = present(guest->pages).keep_in_memory(present(guest->epoch).checkpoint.locked_ranges());
    if (room) protections_.share_pages(p.pid, present(guest->pages), std::move(shared));
    auto source = room ? PageSource::open(HomeTid(p.pid.value), departure.all_own) : std::unexpected(room.error());
    if (source) {
        storing_[p.pid] = std::make_unique<Storing>(std::move(*source), std::exchange(p.emptying, {}));
        return;
    }
    give_up(p, *guest, source.error().what);
}

void FirstCheckpoints::give_up(Process& p, Protection& guest, std::string_view obstacle) {
    guest.obstacle = obstacle;
    guest.pages.reset();
    protections_.expose(p, std::string(kNoCheckpointYet));
}

// True: that was all. The node gets the digests, so that its first checkpoint need not send what is stored here.
Result<bool> FirstCheckpoints::store(Protection& guest, HomePid pid, Storing& storing) {
    constexpr size_t kRunBytes = 256 << 10, kBytesPerTurn = 4 << 20;
    body_.clear();
    bool is_done = false;
    for (size_t bytes = 0; bytes < kBytesPerTurn && !is_done;) {
        auto next = OMX_VALUE(storing.source.next(kRunBytes));
        auto run = next.value_or(PageSource::Run());
        is_done = !next.has_value();
        bytes += std::max<size_t>(run.bytes.size(), kPage);
        if (run.bytes.empty()) continue;
        OMX_TRY(present(guest.pages).write(run.address, run.bytes, protections_.disk_budget_of(guest)));
        checkpoint::Digests told{pid, checkpoint::kFirstNumber, storing.seed, run.address,
                                 storing.hash.digests_of(run.bytes)};
        codec::append<checkpoint::FromHome>(body_, told);
    }
    if (!body_.empty() && setup_.node_features.has(Feature::checkpoints))
        link_.send(FrameType::checkpoint, 0, View(body_));
    return is_done;
}

bool FirstCheckpoints::step(Process& p) {
    auto& guest = *protections_.find(p.pid);
    // Most forks close a pipe at once, and then no checkpoint will build on these pages.
    if (!guest.epoch && protections_.ends_soon(p.pid)) {
        end_storing(p);
        guest.pages.reset();
        return false;
    }
    auto is_done = store(guest, p.pid, *storing_.at(p.pid));
    if (is_done && !*is_done) return true;
    end_storing(p);
    if (is_done) {
        present(guest.pages).commit(false);
        guest.base = checkpoint::kFirstNumber;
    } else {
        give_up(p, guest, is_done.error().what);
    }
    return false;
}

void FirstCheckpoints::end_storing(Process& p) {
    p.emptying = std::move(storing_.extract(p.pid).mapped()->emptying);
    p.state.ask(Next::watch_errands);
}

bool FirstCheckpoints::store_some() {
    if (storing_.empty()) return false;
    step(*table_.process(storing_.begin()->first));
    return true;
}

void FirstCheckpoints::finish(Process& p) {
    while (is_storing(p.pid)) step(p);
}

void FirstCheckpoints::join(MigrationRegistry& registry) {
    // The child has to unmap the same memory, and its parent is exposed.
    auto inherit = [this](Process& parent, Process&) {
        if (!is_storing(parent.pid)) return;
        end_storing(parent);
        protections_.find(parent.pid)->pages->abort();
    };
    auto quiesce = [this](Process& p, const MigrationState& state) {
        return state.kind() == MigrationKind::outgoing ? may_leave(p, p.departure->capture.image) : Status();
    };
    registry.add(
        {.quiesce = quiesce, .inherit = inherit, .forget = [this](Process& p, ProgramEnd) { storing_.erase(p.pid); }});
}

}  // namespace omx
