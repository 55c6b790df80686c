#include "policy/cluster/move_tracker.h"

namespace omx {
namespace {

constexpr double kVerdictS = 1;

}  // namespace

uint64_t MoveTracker::begin(Move planned, double now) {
    auto& move = moves_[++last_] = std::move(planned);
    move.deadline = now + kVerdictS;
    for (auto* end : {&move.source, &move.target}) {
        end->claim.move = last_;
        end->granted = end->node == self_;
        if (end->granted)
            ledger_.reserve(self_, end->claim, now);
        else
            send_(end->address, end->claim);
    }
    return last_;
}

void MoveTracker::repeat_unanswered() {
    for (const auto& [number, move] : moves_)
        for (const auto* end : {&move.source, &move.target})
            if (!end->granted) send_(end->address, end->claim);
}

bool MoveTracker::awaits(NodeId from, uint64_t number) const {
    auto found = moves_.find(number);
    if (found == moves_.end()) return false;
    auto is_awaited = [from](const Move::End& end) { return end.node == from && !end.granted; };
    return is_awaited(found->second.source) || is_awaited(found->second.target);
}

Move* MoveTracker::on_granted(NodeId from, uint64_t number, double now) {
    if (!awaits(from, number)) return nullptr;
    auto& move = moves_.at(number);
    (move.source.node == from ? move.source : move.target).granted = true;
    if (!move.source.granted || !move.target.granted) return nullptr;
    move.proposed = true;
    move.deadline = now + move.target.claim.lease_s;
    return &move;
}

std::optional<Move> MoveTracker::finish(uint64_t number, bool moved, double now) {
    auto found = moves_.extract(number);
    if (!found) return std::nullopt;
    auto& move = found.mapped();
    for (const auto* end : {&move.source, &move.target}) {
        if (end->node == self_)
            ledger_.settle(self_, {number, moved}, now);
        else
            send_(end->address, Settlement{number, moved});
    }
    return std::move(move);
}

std::vector<uint64_t> MoveTracker::overdue(double now) const {
    std::vector<uint64_t> numbers;
    for (const auto& [number, move] : moves_)
        if (move.deadline < now) numbers.push_back(number);
    return numbers;
}

}  // namespace omx
